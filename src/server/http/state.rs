//! The state of the router.

use std::ops::Deref;

use elacsym_api::Service;

/// The service, which is all that a handler gets. A type of this crate, so that the service's types can be extractors.
#[derive(Clone)]
pub(super) struct AppState(pub(super) Service);

impl Deref for AppState {
    type Target = Service;

    fn deref(&self) -> &Service {
        &self.0
    }
}
