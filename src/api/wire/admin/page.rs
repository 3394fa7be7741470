//! The page of a listing.

use crate::error::Result;
use crate::wire::parameters::Parameters;

/// The default and the maximum size of a page.
const DEFAULT_PAGE_SIZE: usize = 100;
const PAGE_SIZE_MAX: usize = 1_000;

/// A request for a page of keys, tenants or the audit log.
#[derive(Debug, Clone)]
pub struct Page {
    pub cursor: Option<String>,
    pub size: usize,
}

impl Page {
    /// Parses `cursor` and `page_size`. Errors: `InvalidRequest`.
    pub fn parse(parameters: &Parameters) -> Result<Self> {
        let parameters = parameters.only(&["cursor", "page_size"])?.without_empty();
        Ok(Self {
            cursor: parameters.text("cursor").map(str::to_owned),
            size: parameters
                .number("page_size", 1..=PAGE_SIZE_MAX)?
                .unwrap_or(DEFAULT_PAGE_SIZE),
        })
    }
}
