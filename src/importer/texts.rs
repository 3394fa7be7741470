//! Imports documents as chunks, and reads and writes only the files that differ from what the namespace holds.
//!
//! The namespace is the only record of earlier imports: a file is current if all its chunks, and no others, have its digest.

use std::path::{Path, PathBuf};

use elacsym_api::import::ImportOptions;
use elacsym_api::wire::namespace::embeddings::ModelInput;
use elacsym_documents::chunks::{ChunkSizes, Chunker, row};
use elacsym_documents::{DocumentKind, DocumentReader};
use tokio::task::block_in_place;

use super::attributes::Attributes;
use super::context::Context;
use super::destination::Destination;
use super::events::{RunningWork, Work};
use super::git::Worktrees;
use super::mounts::KnownFolders;
use super::notes::Notes;
use super::read_ahead::{Outcome, ReadAhead};
use super::sources::{Matcher, Sources, StoredFile, StoredFiles};
use super::summary::Summary;
use super::text_files::TextFiles;
use super::versions::{Stamp, Versions};
use super::writer::Writer;
use crate::error::{Error, ErrorKind, Result};
use crate::models::{InputGauge, InputLimits, UnreadTexts};
use crate::types::NamespaceName;
use elacsym_api::files::language::TextSample;
use elacsym_api::files::text::Text;

/// Files whose chunks show the language. Fewer files give more chunks each.
const SAMPLED_FILES: usize = 32;

/// An import, with what it keeps from one pass to the next.
pub(super) struct Importer<'a> {
    context: Context<'a>,
    sizes: ChunkSizes,
    /// With the name of its model.
    chunker: Option<(Option<String>, Chunker)>,
    /// Whether that model runs in the server.
    is_model_local: bool,
    /// The worktrees of the repository that `--git` follows.
    pub(super) worktrees: Worktrees,
    versions: Versions,
    known_folders: KnownFolders,
    pub(super) notes: Notes<'a>,
}

/// The state of one pass.
struct Pass<'a> {
    files: &'a TextFiles,
    reader: DocumentReader,
    model: Option<String>,
    stored_files: StoredFiles,
    read_ahead: ReadAhead,
    unread: UnreadTexts,
    summary: Summary,
}

impl<'a> Importer<'a> {
    /// Errors: `InvalidRequest` for the arguments.
    pub(super) fn new(context: Context<'a>) -> Result<Self> {
        let args = context.args;
        Text::new(args.encoding.as_deref())?;
        let sizes = ChunkSizes::new(args.documents.chunk_size, args.documents.chunk_overlap);
        Ok(Self {
            context,
            sizes: sizes.map_err(|error| error.within("--chunk-overlap"))?,
            chunker: None,
            is_model_local: false,
            worktrees: Worktrees::default(),
            versions: Versions::default(),
            known_folders: KnownFolders::default(),
            notes: Notes::new(context.observer),
        })
    }

    /// Brings a namespace up to date. Outdated chunks go last, and only if `may_delete`, so that a text which has moved keeps its
    /// vector. A file that cannot be read stops nothing.
    ///
    /// Errors: `InvalidRequest` for the arguments or the namespace; those of the server. Earlier files stay imported.
    pub(super) async fn run(
        &mut self,
        files: &TextFiles,
        destination: &Destination<'_>,
        may_delete: &(dyn Fn() -> bool + Sync),
    ) -> Result<Summary> {
        let args = self.context.args;
        // No write may come that would refuse an invalid value.
        drop(ImportOptions::parse(
            &destination
                .load_options(args)
                .parameters(None)?
                .into_iter()
                .collect(),
        )?);
        let mut attributes = Attributes::new(destination, args)?;
        let mut writer = Writer::new(self.context, destination);
        let reader = args.reader(&self.context.process.reader_command, files.is_single());
        let mut pass = Pass {
            files,
            read_ahead: ReadAhead::new(&reader),
            reader,
            model: attributes.model(),
            stored_files: writer.stored_files().await?,
            unread: UnreadTexts::default(),
            summary: Summary::default(),
        };
        let options = format!("{} {} {:?}", self.sizes.max, self.sizes.overlap, pass.model);
        self.versions.begin(options, &files.paths);
        if args.documents.watch {
            block_in_place(|| self.known_folders.note(&files.paths));
        }
        let sources = block_in_place(|| self.pair(&pass))?;
        if let Some(source) = sources
            .files
            .keys()
            .find(|source| pass.stored_files.contains_key(*source))
        {
            writer.check_text_attribute(source).await?;
        }
        let due_files =
            block_in_place(|| self.find_due_files(&mut pass, &sources, &mut attributes));
        let due_paths = Vec::from_iter(due_files.iter().map(|(_, path)| path.as_path()));
        if attributes.needs_analysis() {
            let note = attributes.choose_analysis(&self.sample(&mut pass, &due_paths).await);
            if !due_files.is_empty() {
                self.notes.tell_language(&note);
            }
        }
        let defers_vectors = !due_files.is_empty() && writer.may_defer_vectors() && {
            self.chunker(writer.name(), pass.model.as_deref()).await?;
            self.is_model_local
        };
        writer
            .declare(attributes.declarations(), defers_vectors)
            .await?;
        writer.update_roots(&sources, &pass.stored_files).await?;
        let work = RunningWork::begin(
            self.context.observer,
            Work::Documents(due_files.len() as u64),
        );
        for (n_done, (source, path)) in due_files.into_iter().enumerate() {
            work.update(n_done as u64, pass.summary.chunks_written);
            let outcome = self.read(&mut pass, &due_paths[n_done..]).await;
            self.import_file(
                &mut pass,
                (source, path, outcome),
                sources.roots.get(source),
                &attributes,
                &mut writer,
            )
            .await?;
        }
        drop(work);
        let pruned_sources = sources.missing.iter().filter(|_| args.prunes());
        let excluded_sources = sources.excluded.iter().filter(|_| args.prunes_excluded());
        for source in pruned_sources
            .chain(excluded_sources)
            .chain(&sources.duplicates)
        {
            writer.remove(source);
            pass.summary.files_removed += 1;
        }
        if writer.has_outdated() && !block_in_place(may_delete) {
            writer.keep_outdated();
            (pass.summary.files_removed, pass.summary.has_put_off_deletes) = (0, true);
        }
        writer.finish().await?;
        pass.unread
            .notes()
            .iter()
            .for_each(|note| self.notes.tell(note));
        self.notes.tell_kept_files(&sources, files, args);
        let mut summary = pass.summary;
        let n_read = summary.files_added
            + summary.files_changed
            + summary.files_unchanged
            + summary.files_removed;
        if n_read == 0
            && summary.files_failed as usize + files.n_unknown > 0
            && args.on_error != "skip"
        {
            summary
                .failure
                .get_or_insert_with(|| Error::invalid("no file was read"));
        }
        Ok(summary)
    }

    fn pair(&self, pass: &Pass<'_>) -> Result<Sources> {
        let is_unchanged = |source: &str, path: &Path| {
            let content = path
                .is_file()
                .then(|| pass.reader.open(path).ok())
                .flatten();
            let stored_file = pass.stored_files.get(source).zip(content);
            stored_file
                .is_some_and(|(stored, content)| stored.is_current(&self.versions.digest(&content)))
        };
        Matcher::new(pass.files, self.context, &self.known_folders, &is_unchanged)?
            .pair(&pass.stored_files, &self.worktrees)
    }

    /// Counts the files that need no work, and returns the others, whose front matter it adds to the attributes.
    fn find_due_files<'s>(
        &mut self,
        pass: &mut Pass<'_>,
        sources: &'s Sources,
        attributes: &mut Attributes<'_>,
    ) -> Vec<(&'s String, &'s PathBuf)> {
        let mut due_files = Vec::new();
        for (source, path) in &sources.files {
            let stored_file = pass.stored_files.get(source);
            // An expiry counts from the last import, so the chunks are written again. They keep their vectors.
            let is_current = |digest: &str| {
                self.context.args.ttl_seconds.is_none()
                    && stored_file.is_some_and(|file| file.is_current(digest))
            };
            let is_done = |versions: &Versions, digest: &str| {
                is_current(digest)
                    || versions
                        .has_failed(path)
                        .is_some_and(|has_failed| has_failed || stored_file.is_none())
            };
            let mut is_due = !self
                .versions
                .known_digest(path)
                .is_some_and(|digest| is_done(&self.versions, digest));
            // A pipe can be read only once, and a failure is reported when its turn comes.
            if is_due
                && Stamp::of(path).is_some()
                && let Ok((content, digest)) = self.versions.open(&pass.reader, path)
            {
                is_due = !is_done(&self.versions, &digest);
                content
                    .front_matter()
                    .into_iter()
                    .filter(|_| is_due)
                    .for_each(|found| attributes.survey(&found));
            }
            match self.versions.has_failed(path) {
                _ if is_due => due_files.push((source, path)),
                Some(true) => pass.summary.files_failed += 1,
                _ => pass.summary.files_unchanged += 1,
            }
        }
        due_files
    }

    async fn sample(&mut self, pass: &mut Pass<'_>, files: &[&Path]) -> TextSample {
        let (mut sample, chunker) = (TextSample::default(), Chunker::new(self.sizes, None));
        let sampled = files.iter().step_by(files.len() / SAMPLED_FILES + 1);
        let sampled = Vec::from_iter(sampled.copied());
        for (number, path) in sampled.iter().enumerate() {
            let outcome = self.read(pass, &sampled[number..]).await;
            if let Ok((document, _)) = &outcome {
                let chunks = block_in_place(|| chunker.cut(document));
                let step = chunks
                    .len()
                    .div_ceil(SAMPLED_FILES.div_ceil(files.len()))
                    .max(1);
                // The first chunk is often a cover.
                chunks
                    .iter()
                    .skip(step / 2)
                    .step_by(step)
                    .for_each(|chunk| sample.add(&chunk.text));
            }
            pass.read_ahead.put_back(path, outcome);
        }
        sample
    }

    /// Returns the first of `paths`, whose others are needed next.
    async fn read(&mut self, pass: &mut Pass<'_>, paths: &[&Path]) -> Outcome {
        let open = |reader: &DocumentReader, path: &Path| {
            let (content, digest) = self.versions.open(reader, path)?;
            if let Some(encoding) = content.encoding {
                self.notes.tell(&format!(
                    "`{}` was read as {encoding} (--encoding)",
                    path.display()
                ));
            }
            Ok((content, digest))
        };
        pass.read_ahead.take(paths, open).await
    }

    async fn import_file(
        &mut self,
        pass: &mut Pass<'_>,
        (source, path, outcome): (&str, &Path, Outcome),
        root: Option<&String>,
        attributes: &Attributes<'_>,
        writer: &mut Writer<'_>,
    ) -> Result<()> {
        let stored_file = pass.stored_files.get(source);
        let (document, digest) = match outcome {
            Ok(outcome) => outcome,
            Err(error) => {
                if stored_file.is_some() {
                    self.notes.tell(&format!(
                        "`{}` keeps the chunks of its last import",
                        path.display()
                    ));
                }
                self.record_failure(pass, path, error);
                return Ok(());
            }
        };
        let chunker = self.chunker(writer.name(), pass.model.as_deref()).await?;
        let chunks = block_in_place(|| {
            let chunks = chunker.cut(&document);
            chunks
                .iter()
                .for_each(|chunk| pass.unread += chunker.check(&chunk.text));
            chunks
        });
        let summary = &mut pass.summary;
        match stored_file.map(|file: &StoredFile| file.is_current(&digest)) {
            None if chunks.is_empty() => summary.files_unchanged += 1,
            None => summary.files_added += 1,
            Some(true) => summary.files_unchanged += 1,
            Some(false) => summary.files_changed += 1,
        }
        summary.chunks_written += chunks.len() as u64;
        if chunks.is_empty() {
            self.versions.set_without_chunks(path, false);
            self.notes
                .tell(&format!("`{}` has no text", path.display()));
        }
        let rows = row::rows(source, &document, chunks, attributes.text_attribute());
        let (rows, notes) = attributes.complete(rows, &document.front_matter, root, &digest);
        for note in document.notes.iter().chain(&notes) {
            self.notes.tell(&format!("`{}`: {note}", path.display()));
        }
        writer.add(rows).await?;
        if stored_file.is_some() {
            writer.remove_other_versions(source, &digest);
        }
        Ok(())
    }

    /// Nobody knows all the files of a folder, so only a text, or a file that was named alone, fails the command.
    fn record_failure(&mut self, pass: &mut Pass<'_>, path: &Path, error: Error) {
        pass.summary.files_failed += 1;
        // A reader that ran out of time would do so in every pass.
        self.versions.set_without_chunks(path, true);
        let is_text = DocumentKind::of(path).is_some_and(DocumentKind::is_prose);
        let is_fatal = (is_text || pass.files.is_single())
            && self.context.args.on_error != "skip"
            && !self.context.args.documents.watch;
        if is_fatal && pass.summary.failure.is_none() {
            pass.summary.failure = Some(error);
        } else {
            self.notes.tell(&format!("skipped {}", error.chain()));
        }
    }

    /// Asks for the limits of the model only once a file needs them, since a server may have to load it first.
    async fn chunker(&mut self, name: &NamespaceName, model: Option<&str>) -> Result<&Chunker> {
        let chunker = match self
            .chunker
            .take()
            .filter(|(known_model, _)| known_model.as_deref() == model)
        {
            Some((_, chunker)) => chunker,
            None => Chunker::new(self.sizes, self.gauge(name, model).await?),
        };
        Ok(&self.chunker.insert((model.map(str::to_owned), chunker)).1)
    }

    async fn gauge(
        &mut self,
        name: &NamespaceName,
        model: Option<&str>,
    ) -> Result<Option<InputGauge>> {
        let Some(model) = model else {
            return Ok(None);
        };
        let namespace = self.context.client.with_retries().namespace(name);
        match namespace.model_input::<ModelInput>(model).await {
            Ok(input) => {
                let limits = InputLimits::from(input);
                self.is_model_local = limits.tokens.is_some();
                block_in_place(|| InputGauge::new(limits)).map(Some)
            }
            Err(error) if error.kind() == ErrorKind::NotFound || self.context.args.dry_run => {
                self.notes.tell(&format!(
                    "chunks may be too long for `{model}`, whose limits are unknown: {}",
                    error.message()
                ));
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }
}
