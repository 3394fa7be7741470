//! Checks that name records are dense and readable, and resolves each name.

use super::{Checker, Finding, KEYS_PER_REQUEST};
use crate::error::{Code, Error, Result};
use crate::format::live;
use crate::format::path::{self, NameKey};
use crate::format::record::{self, Hint, NameRecord};
use crate::types::{NamespaceId, NamespaceName};

/// A name whose records are being read.
struct NameScan {
    name: NamespaceName,
    newest_record: u64,
    live_incarnation: Option<(NamespaceId, String)>,
    /// Incarnations dropped and not restored, with the numbers of their drop records.
    dropped_incarnations: Vec<(NamespaceId, u64)>,
}

impl Checker<'_> {
    /// Checks the records and namespaces of one name or all. Returns whether a live one was found.
    pub(super) async fn check_names(&mut self, only_name: Option<&NamespaceName>) -> Result<bool> {
        let prefix = only_name.map_or_else(|| path::NAMES.to_owned(), path::name_prefix);
        let mut start_after: Option<String> = None;
        let mut current_name: Option<NameScan> = None;
        let mut has_live_name = false;
        loop {
            let listing = self
                .bucket
                .list(&prefix, start_after.as_deref(), Some(KEYS_PER_REQUEST))
                .await?;
            for object in &listing {
                let (name, key) = match path::parse_name_key(&object.key) {
                    Ok(parsed) => parsed,
                    Err(error) => {
                        self.report_damaged(&object.key, &error);
                        continue;
                    }
                };
                if current_name
                    .as_ref()
                    .is_none_or(|name_scan| name_scan.name != name)
                {
                    has_live_name |= self.finish_name(current_name.take()).await?;
                    current_name = Some(NameScan {
                        name,
                        newest_record: 0,
                        live_incarnation: None,
                        dropped_incarnations: Vec::new(),
                    });
                }
                if let Some(name_scan) = current_name.as_mut() {
                    self.check_name_object(name_scan, &object.key, key).await?;
                }
            }
            match listing.last() {
                Some(last_object) if listing.len() == KEYS_PER_REQUEST => {
                    start_after = Some(last_object.key.clone());
                }
                _ => break,
            }
        }
        has_live_name |= self.finish_name(current_name).await?;
        Ok(has_live_name)
    }

    async fn check_name_object(
        &mut self,
        name_scan: &mut NameScan,
        key: &str,
        name_key: NameKey,
    ) -> Result<()> {
        let record_number = match name_key {
            NameKey::Hint => {
                let decode = |key: &str, bytes: &[u8]| record::decode::<Hint>(key, bytes).map(drop);
                return match self.check_advisory(key, decode).await {
                    // The hint has the key of an incarnation, which is reported as skipped.
                    Err(error) if is_revoked(&error) => Ok(()),
                    outcome => outcome,
                };
            }
            NameKey::Record(record_number) => record_number,
        };
        self.check_unlisted_records(name_scan, record_number)
            .await?;
        for gap in name_scan.newest_record + 1..record_number {
            self.report_missing(&path::name_record(&name_scan.name, gap), key);
        }
        self.check_record(name_scan, key, record_number).await
    }

    /// Checks the next records below `end` as far as they exist. A listing is no snapshot: it may lack a new key, and yet have a
    /// newer one.
    async fn check_unlisted_records(&mut self, name_scan: &mut NameScan, end: u64) -> Result<()> {
        for record_number in name_scan.newest_record + 1..end {
            let key = path::name_record(&name_scan.name, record_number);
            if self.bucket.get(&key).await?.is_missing() {
                break;
            }
            self.check_record(name_scan, &key, record_number).await?;
        }
        Ok(())
    }

    async fn check_record(
        &mut self,
        name_scan: &mut NameScan,
        key: &str,
        record_number: u64,
    ) -> Result<()> {
        name_scan.newest_record = record_number;
        name_scan.live_incarnation = None;
        match self.read_decoded(key, record::decode::<NameRecord>).await? {
            None => self.report_missing(key, "the listing of names"),
            Some(Err(error)) => self.report_damaged(key, &error),
            Some(Ok(NameRecord::Created { namespace } | NameRecord::Restored { namespace }))
                if record_number % 2 == 1 =>
            {
                name_scan
                    .dropped_incarnations
                    .retain(|(id, _)| *id != namespace);
                name_scan.live_incarnation = Some((namespace, key.to_owned()));
            }
            Some(Ok(NameRecord::Dropped { namespace })) if record_number.is_multiple_of(2) => {
                name_scan
                    .dropped_incarnations
                    .push((namespace, record_number));
            }
            Some(Ok(_)) => {
                let error = "expected odd records to create and even ones to drop".to_owned();
                let object = key.to_owned();
                self.report(Finding::Damaged { object, error });
            }
        }
        Ok(())
    }

    /// Checks a name's namespaces once all its records are read. Returns whether it has a live record, readable or not.
    async fn finish_name(&mut self, name: Option<NameScan>) -> Result<bool> {
        let Some(mut name) = name else {
            return Ok(false);
        };
        if name.newest_record == 0 {
            self.check_unlisted_records(&mut name, u64::MAX).await?;
        }
        if name.newest_record == 0 {
            // A hint comes after the record of a name, and no record is ever deleted.
            let (record, hint) = (
                path::name_record(&name.name, 1),
                path::name_hint(&name.name),
            );
            self.report_missing(&record, &hint);
            return Ok(true);
        }
        if self.has_live_markers && name.live_incarnation.is_some() {
            self.check_live_marker(&name.name, name.newest_record)
                .await?;
        }
        let mut live_incarnations = Vec::from_iter(name.live_incarnation);
        for (id, record_number) in name.dropped_incarnations {
            match self.check_dropped(id, &name.name, record_number).await {
                Err(error) if is_revoked(&error) => self.skip_revoked(id, &name.name),
                restoring_record => {
                    live_incarnations.extend(restoring_record?.map(|record| (id, record)));
                }
            }
        }
        for (id, record) in &live_incarnations {
            if self.only {
                self.load_markers(Some(*id)).await?;
            }
            let n_checked = self.summary.namespaces;
            match self.check_namespace(*id, &name.name, record).await {
                // A check of only this namespace has nothing else to tell, so it fails.
                Err(error) if is_revoked(&error) && !self.only => {
                    self.summary.namespaces = n_checked;
                    self.skip_revoked(*id, &name.name);
                }
                outcome => outcome?,
            }
        }
        Ok(name.newest_record % 2 == 1 || !live_incarnations.is_empty())
    }

    async fn check_live_marker(&mut self, name: &NamespaceName, record_number: u64) -> Result<()> {
        let marker = live::marker(name, record_number);
        // A deletion since the listing has removed the marker after it wrote the next record.
        let next_record = path::name_record(name, record_number + 1);
        if self.bucket.get(&marker).await?.is_missing()
            && self.bucket.get(&next_record).await?.is_missing()
        {
            self.report_missing(&marker, &path::name_record(name, record_number));
        }
        Ok(())
    }

    fn skip_revoked(&mut self, id: NamespaceId, name: &NamespaceName) {
        self.markers.forget_namespace(id);
        self.report(Finding::Skipped {
            object: path::all_of(id),
            why: format!("the encryption key of namespace `{name}` is revoked"),
        });
    }
}

fn is_revoked(error: &Error) -> bool {
    error.code() == Code::EncryptionKeyUnavailable
}
