//! Reads the uploads of a distributed load: the driver's sample, which fixes the schema, and the rows of each worker.

use super::batch_size::BatchSizer;
use super::input::read_piece;
use super::options::ImportOptions;
use super::source::{ParsedPiece, Source};
use super::target::Target;
use super::upload::Upload;
use crate::engine::{LoadJob, Segment};
use crate::error::{Error, Result};
use crate::files::plan::Plan;
use crate::tenancy::existing;
use crate::types::NamespaceSchema;
use crate::types::document::Document;
use crate::types::write::WriteBatch;
use crate::wire::byte_stream::ByteStream;

/// The pieces of an upload.
struct Pieces<'a> {
    target: &'a dyn Target,
    options: &'a ImportOptions,
    source: Option<Source>,
    frames: ByteStream,
    batch_sizer: BatchSizer,
}

impl<'a> Pieces<'a> {
    fn new(
        target: &'a dyn Target,
        options: &'a ImportOptions,
        upload: Upload,
        schema: &NamespaceSchema,
    ) -> Result<Self> {
        if options.numbers_rows
            || options.skips_invalid_rows
            || options.is_dry_run
            || options.encryption.is_some()
        {
            return Err(Error::invalid(
                "a distributed load takes neither `number_rows`, `on_error`, `dry_run` nor `encryption`",
            ));
        }
        let source = Source::new(
            &upload,
            options,
            schema,
            target.budget(),
            target.spool_file(0),
        )?;
        Ok(Self {
            target,
            options,
            source: Some(source),
            frames: upload.stream,
            batch_sizer: BatchSizer::new(schema, &options.schema),
        })
    }

    /// Returns the documents of the next piece in batches, and the declarations that they need.
    async fn next(&mut self) -> Result<Option<(Vec<WriteBatch>, Plan)>> {
        let Some(source) = self.source.take() else {
            return Ok(None);
        };
        let (
            source,
            Some(ParsedPiece {
                mut piece, plan, ..
            }),
        ) = read_piece(self.target, source, &mut self.frames).await?
        else {
            return Ok(None);
        };
        self.source = Some(source);
        if let Some(failure) = piece.failures.first() {
            return Err(Error::invalid(format!(
                "line {}: {}",
                failure.line, failure.error
            )));
        }
        piece.drop_replaced();
        let n_rows = self.batch_sizer.max_batch_rows(&piece.documents);
        let (mut documents, mut batches) = (piece.documents.into_iter(), Vec::new());
        while documents.len() > 0 {
            batches.push(WriteBatch {
                ttl_seconds: self.options.ttl_seconds,
                ..WriteBatch::upsert(documents.by_ref().take(n_rows).collect::<Vec<Document>>())
            });
        }
        Ok(Some((batches, plan)))
    }
}

/// Declares the schema that an import of `sample` would infer, and begins a load. Errors: as an import.
pub(crate) async fn begin_load(
    target: &dyn Target,
    mut options: ImportOptions,
    sample: Upload,
) -> Result<LoadJob> {
    options.is_sample = true;
    let description = existing(target.describe().await)?;
    let schema = description
        .map(|description| description.schema)
        .unwrap_or_default();
    let (mut pieces, mut declarations) = (
        Pieces::new(target, &options, sample, &schema)?,
        WriteBatch::default(),
    );
    while let Some((batches, plan)) = pieces.next().await? {
        options.declare(&schema, &mut declarations, plan);
        for batch in batches {
            let batch = WriteBatch {
                schema: declarations.schema.take(),
                distance_metric: declarations.distance_metric,
                ..batch
            };
            target
                .engine()
                .loads()
                .declare(target.name(), batch)
                .await?;
        }
    }
    target.engine().loads().begin(target.name()).await
}

/// Writes an upload as segments of a load. Errors: as an import; `Conflict` if the load has ended.
pub(crate) async fn write_segments(
    target: &dyn Target,
    job: &LoadJob,
    options: ImportOptions,
    upload: Upload,
) -> Result<Vec<Segment>> {
    let mut writer = target
        .engine()
        .loads()
        .segment_writer(target.name(), job)
        .await?;
    let mut pieces = Pieces::new(target, &options, upload, &job.schema)?;
    while let Some((batches, _)) = pieces.next().await? {
        for batch in batches {
            writer.write(batch).await?;
        }
    }
    writer.finish().await
}
