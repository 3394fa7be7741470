//! Checks that name records are dense and readable, and resolves each name.

use super::{Checker, Finding, KEYS_PER_REQUEST};
use crate::error::Result;
use crate::format::path::{self, NameKey};
use crate::format::record::{self, Hint, NameRecord};
use crate::types::{NamespaceId, NamespaceName};

/// A name whose records are being read.
struct NameScan {
    name: NamespaceName,
    newest_record: u64,
    live_incarnation: Option<(NamespaceId, String)>,
    /// Incarnations dropped and not restored, with their drop records.
    dropped_incarnations: Vec<(NamespaceId, String)>,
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
                return self
                    .check_advisory(key, |key, bytes| {
                        record::decode::<Hint>(key, bytes).map(drop)
                    })
                    .await;
            }
            NameKey::Record(record_number) => record_number,
        };
        for gap in name_scan.newest_record + 1..record_number {
            self.report_missing(&path::name_record(&name_scan.name, gap), key);
        }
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
            Some(Ok(NameRecord::Dropped { namespace })) if record_number % 2 == 0 => {
                name_scan
                    .dropped_incarnations
                    .push((namespace, key.to_owned()));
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
        let Some(name) = name else { return Ok(false) };
        if name.newest_record == 0 {
            // A hint comes after the record of a name, and no record is ever deleted.
            let (record, hint) = (
                path::name_record(&name.name, 1),
                path::name_hint(&name.name),
            );
            self.report_missing(&record, &hint);
            return Ok(true);
        }
        for (id, record) in &name.dropped_incarnations {
            self.check_dropped(*id, record).await?;
        }
        if let Some((id, record)) = &name.live_incarnation {
            if self.only {
                self.load_markers(Some(*id)).await?;
            }
            self.check_namespace(*id, &name.name, record).await?;
        }
        Ok(name.newest_record % 2 == 1)
    }
}
