//! Verifies the files of segments and vector indexes, and deletion bitmaps against their references, in chunks.

use super::survey::StateScan;
use super::{Checker, Finding, Verdict, is_object_error};
use crate::error::{Code, Result};
use crate::format::deletions;
use crate::format::references::Bitmap;
use crate::format::segment::{BlockSums, FileCheck, Footer};
use crate::lsm::{BitmapLocation, Segment};
use crate::store::{Bucket, GetOutcome};
use crate::types::ObjectRef;

impl Checker<'_> {
    /// Checks all referenced objects. Returns the missing ones with their referrers.
    pub(super) async fn check_files(&mut self, scan: &StateScan) -> Result<Vec<(String, String)>> {
        let references = &scan.references;
        let mut missing_files = Vec::new();
        let mut last_path: Option<&str> = None;
        for (segment, referrer) in references.segments() {
            let footer = match read_footer(&*self.bucket, segment).await {
                Ok(footer) => Some(footer),
                Err(error) if is_object_error(&error) => None,
                Err(error) if error.code() == Code::ObjectMissing => None,
                Err(error) => return Err(error),
            };
            let sums = footer.as_ref().map(Footer::index_sums);
            let index = self.check_file(&segment.index, sums).await?;
            // A matching hash with an unreadable footer means that the file was written incorrectly.
            let index = match (index, &footer) {
                (Verdict::Intact, None) => match read_footer(&*self.bucket, segment).await {
                    Err(error) if is_object_error(&error) => Verdict::Damaged(error),
                    Err(error) => return Err(error),
                    Ok(_) => Verdict::Intact,
                },
                (verdict, _) => verdict,
            };
            self.report_verdict(scan, &segment.index, referrer, index, &mut missing_files);
            let path = segment.parquet.path.as_str();
            // A segment with two index files has only one document file.
            if last_path.replace(path) == Some(path) {
                continue;
            }
            let sums = footer.as_ref().map(Footer::parquet_sums);
            let documents = self.check_file(&segment.parquet, sums).await?;
            self.report_verdict(
                scan,
                &segment.parquet,
                referrer,
                documents,
                &mut missing_files,
            );
        }
        for (file, referrer) in references.vector_index_files() {
            let verdict = self.check_file(file, None).await?;
            self.report_verdict(scan, file, referrer, verdict, &mut missing_files);
        }
        for bitmap in references.bitmaps() {
            self.check_bitmap(scan, bitmap, &mut missing_files).await?;
        }
        Ok(missing_files)
    }

    fn report_verdict(
        &mut self,
        scan: &StateScan,
        file: &ObjectRef,
        referrer: &str,
        verdict: Verdict,
        missing_files: &mut Vec<(String, String)>,
    ) {
        match verdict {
            Verdict::Intact => {}
            Verdict::Missing => missing_files.push((file.path.clone(), referrer.to_owned())),
            Verdict::Damaged(error) if scan.is_only_historical(&file.path) => {
                let (object, error) = (file.path.clone(), error.chain());
                self.report(Finding::Past { object, error });
            }
            Verdict::Damaged(error) => self.report_damaged(&file.path, &error),
        }
    }

    /// Reads a file twice before declaring it corrupt, since corruption may happen in transit.
    async fn check_file(&mut self, file: &ObjectRef, sums: Option<&BlockSums>) -> Result<Verdict> {
        match self.check_file_once(file, sums).await? {
            Verdict::Damaged(_) => self.check_file_once(file, sums).await,
            verdict => Ok(verdict),
        }
    }

    async fn check_file_once(
        &mut self,
        file: &ObjectRef,
        sums: Option<&BlockSums>,
    ) -> Result<Verdict> {
        let mut check = FileCheck::new(file, sums);
        let mut n_bytes = 0;
        while let Some(range) = check.next() {
            let GetOutcome::Found(chunk) = self.bucket.get_range(&file.path, range).await? else {
                return Ok(Verdict::Missing);
            };
            n_bytes += chunk.bytes.len();
            if let Err(error) = check.push(&chunk.bytes) {
                self.count(&file.path, n_bytes);
                return Ok(Verdict::Damaged(error));
            }
        }
        let range_past_end = file.bytes..file.bytes.saturating_add(1);
        let GetOutcome::Found(range_past_end) =
            self.bucket.get_range(&file.path, range_past_end).await?
        else {
            return Ok(Verdict::Missing);
        };
        self.count(&file.path, n_bytes);
        Ok(match check.finish(&range_past_end.bytes) {
            Ok(()) => Verdict::Intact,
            Err(error) => Verdict::Damaged(error),
        })
    }

    pub(super) async fn check_bitmap(
        &mut self,
        scan: &StateScan,
        bitmap: &Bitmap,
        missing_files: &mut Vec<(String, String)>,
    ) -> Result<()> {
        let deletions = &bitmap.deletions;
        match &deletions.bitmap {
            BitmapLocation::Empty => {}
            BitmapLocation::Inline(text) => {
                let referrer = &bitmap.named_by;
                let decode_result = deletions::from_text(referrer, text).and_then(|bytes| {
                    deletions::decode(referrer, &bytes, bitmap.rows, deletions.rows)
                });
                if let Err(error) = decode_result {
                    self.report_damaged(referrer, &error);
                }
            }
            BitmapLocation::Stored(object) => {
                let verdict = match self.check_file(object, None).await? {
                    Verdict::Intact => check_stored_bitmap(&*self.bucket, object, bitmap).await?,
                    verdict => verdict,
                };
                self.report_verdict(scan, object, &bitmap.named_by, verdict, missing_files);
            }
        }
        Ok(())
    }
}

/// Decodes a bitmap whose hash matches. It may still be invalid for its segment.
async fn check_stored_bitmap(
    bucket: &dyn Bucket,
    object: &ObjectRef,
    bitmap: &Bitmap,
) -> Result<Verdict> {
    let key = &object.path;
    let Some(bytes) = bucket.get(key).await?.into_bytes() else {
        return Ok(Verdict::Missing);
    };
    let decode_result = deletions::open(key, &bytes)
        .and_then(|bytes| deletions::decode(key, bytes, bitmap.rows, bitmap.deletions.rows));
    match decode_result {
        Ok(_) => Ok(Verdict::Intact),
        Err(error) if is_object_error(&error) => Ok(Verdict::Damaged(error)),
        Err(error) => Err(error),
    }
}

async fn read_footer(bucket: &dyn Bucket, segment: &Segment) -> Result<Footer> {
    let (path, location) = (&segment.index.path, segment.footer);
    let range = location.offset..location.offset.saturating_add(location.bytes);
    let fetched_bytes = bucket.get_range(path, range).await?.into_bytes();
    let bytes = fetched_bytes.ok_or_else(|| crate::segment::missing(path))?;
    Footer::open(path, &location, &bytes)
}
