//! Reads the documents of a JSON file, with their ids wherever they are.

use std::collections::BTreeSet;

use super::options::ImportOptions;
use crate::error::{Error, Result};
use crate::files::json::{RawDocuments, Splitter};
use crate::files::json_path::{ListsAtPath, fields, has_object_for_each_column, list_of_objects};
use crate::files::{Names, Piece, excerpt};
use crate::runtime::Meter;
use crate::wire::write::bulk::{IdSource, parse_texts};

/// Reader of JSON text.
pub(super) struct JsonReader {
    lists_at_path: Option<ListsAtPath>,
    splitter: Splitter,
    /// Documents waiting for memory to be parsed.
    texts: Option<RawDocuments>,
    names: Names,
    /// The place of the ids, once the first document has shown it.
    id_source: Option<IdSource>,
    /// The number of the next document, if documents without an id are numbered.
    next_row_number: Option<u64>,
    /// Whether all objects are kept instead of flattened, and the paths of those that are kept anyway.
    is_nested: bool,
    kept_objects: BTreeSet<String>,
}

impl JsonReader {
    pub(super) fn new(
        options: &ImportOptions,
        whole_attributes: impl Iterator<Item = String>,
    ) -> Self {
        let numbers_rows = options.numbers_rows && options.names.id.is_none();
        let kept_objects = (options.objects.iter().cloned()).chain(options.renamed_json_columns());
        Self {
            lists_at_path: options.path.as_deref().map(ListsAtPath::new),
            splitter: Splitter::default(),
            texts: None,
            names: options.names.clone(),
            id_source: None,
            next_row_number: numbers_rows.then_some(options.row_offset + 1),
            is_nested: options.is_nested,
            kept_objects: kept_objects.chain(whole_attributes).collect(),
        }
    }

    /// Appends input. Errors: `InvalidRequest` if the file has no rows at the given path.
    pub(super) fn push(&mut self, mut text: Vec<u8>, is_last: bool) -> Result<()> {
        if let Some(lists) = &mut self.lists_at_path {
            lists.filter(&mut text, is_last)?;
        }
        self.splitter.push(&text);
        Ok(())
    }

    /// Bytes of input that wait for their piece.
    pub(super) fn buffered_bytes(&self) -> usize {
        self.splitter.buffered_bytes() + self.texts.as_ref().map_or(0, |texts| texts.list.len())
    }

    /// Returns the next piece and its source text.
    ///
    /// Errors: `InvalidRequest`, `TooLarge`; `Unavailable` if memory is short, in which case the call can be repeated.
    pub(super) fn piece(
        &mut self,
        is_eof: bool,
        meter: &Meter,
    ) -> Result<Option<(Piece, Vec<u8>)>> {
        if self.texts.is_none() {
            self.texts = self.splitter.piece(is_eof)?;
        }
        let Some(texts) = &self.texts else {
            return Ok(None);
        };
        let first_document = texts.places.first().map(|range| &texts.list[range.clone()]);
        let mut note = None;
        if self.id_source.is_none()
            && let Some(document) = first_document
        {
            let (mut source, has_id) = self.find_id(document);
            if let IdSource::Field(name) | IdSource::Path(name) = &source
                && !self
                    .names
                    .may_hold_ids(name, self.next_row_number.is_some())?
            {
                source = IdSource::RowNumber;
            }
            if texts.places.len() == 1 && !has_id {
                note = self.check_wrapper(document)?;
            }
            self.id_source = Some(source);
        }
        let default_source = IdSource::Field("id".to_owned());
        let keeps_object = |name: &str| self.is_nested || self.kept_objects.contains(name);
        let ids = (
            self.id_source.as_ref().unwrap_or(&default_source),
            self.next_row_number,
        );
        let mut piece = parse_texts(texts, &self.names, ids, &keeps_object, meter)?;
        piece.notes.extend(note);
        let n_rows = texts.lines.len() as u64;
        self.next_row_number = self.next_row_number.map(|row_number| row_number + n_rows);
        Ok(self.texts.take().map(|texts| (piece, texts.list)))
    }

    /// Finds the place of the ids by the first document, and tells whether that has one.
    fn find_id(&self, document: &[u8]) -> (IdSource, bool) {
        let fields = fields(document);
        let keys: Vec<&str> = fields.iter().map(|(key, _)| key.as_str()).collect();
        let wanted_name = self.names.id.as_deref().unwrap_or("id");
        let position = match self.next_row_number {
            Some(_) => keys.iter().position(|key| *key == wanted_name),
            None => self.names.id_position(&keys),
        };
        match position.map(|position| &fields[position]) {
            // As MongoDB writes them: `{"$oid": ".."}`.
            Some((key, value)) if is_tagged_with_type(value) => (IdSource::Path(key.clone()), true),
            Some((key, value)) => (IdSource::Field(key.clone()), !value.starts_with(b"{")),
            None if wanted_name.contains('.') => (IdSource::Path(wanted_name.to_owned()), false),
            None => (IdSource::Field(wanted_name.to_owned()), false),
        }
    }

    /// Looks for the rows inside a file's only document. Returns a note if it is loaded as one row all the same.
    fn check_wrapper(&self, document: &[u8]) -> Result<Option<String>> {
        if has_object_for_each_column(document) {
            return Err(Error::invalid(
                "expected an object for each row, found one for each column, as pandas saves by default: save the file with \
                 `orient=\"records\"`",
            ));
        }
        let is_by_path = self
            .names
            .id
            .as_ref()
            .is_some_and(|name| name.contains('.'));
        let Some(path) =
            list_of_objects(document).filter(|_| self.lists_at_path.is_none() && !is_by_path)
        else {
            return Ok(None);
        };
        let advice = format!(
            "if its rows are the list `{}`, name that (`path`)",
            excerpt(&path)
        );
        match self.next_row_number {
            Some(_) => Ok(Some(format!("the file is one document: {advice}"))),
            None => Err(Error::invalid(format!(
                "the file is one document, without an id: {advice}"
            ))),
        }
    }
}

/// Whether a value is an object whose only key names a type.
fn is_tagged_with_type(value: &[u8]) -> bool {
    matches!(&fields(value)[..], [(key, _)] if key.starts_with('$'))
}
