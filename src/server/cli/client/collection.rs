//! The calls of Qdrant's API that an import makes.

use elacsym_api::{Action, Caller};
use elacsym_qdrant::{Operation, Request, UpdateKind};
use reqwest::Method;
use serde_json::Value;

use crate::error::Result;
use crate::http::qdrant::PREFIX;
use crate::types::NamespaceName;

/// A call on one collection. Its reply has Qdrant's form, with the outcome in `result`.
#[derive(Clone, Copy)]
pub(in crate::cli) enum CollectionCall<'a> {
    Exists,
    Describe,
    Create(&'a Value),
    Configure(&'a Value),
    CreateIndex(&'a Value),
    Upsert(&'a Value),
}

impl<'a> CollectionCall<'a> {
    fn parts(self) -> (Operation, Method, &'static str, Option<&'a Value>) {
        match self {
            Self::Exists => (Operation::Exists, Method::GET, "/exists", None),
            Self::Describe => (Operation::Describe, Method::GET, "", None),
            Self::Create(body) => (Operation::Create, Method::PUT, "", Some(body)),
            Self::Configure(body) => (Operation::Configure, Method::PATCH, "", Some(body)),
            Self::CreateIndex(body) => (Operation::CreateIndex, Method::PUT, "/index", Some(body)),
            Self::Upsert(body) => (
                Operation::Update(UpdateKind::Upsert),
                Method::PUT,
                "/points",
                Some(body),
            ),
        }
    }

    pub(super) fn is_read_only(self) -> bool {
        matches!(self, Self::Exists | Self::Describe)
    }

    pub(super) fn to_request(self, name: &NamespaceName) -> (Method, String, Option<&'a Value>) {
        let (_, method, path, body) = self.parts();
        (method, format!("{PREFIX}/collections/{name}{path}"), body)
    }

    /// Makes the call on a service in this process.
    pub(super) async fn run(self, caller: &Caller, name: &NamespaceName) -> Result<Value> {
        let (operation, _, _, body) = self.parts();
        let action = operation.action().unwrap_or(Action::Read);
        let request = Request {
            waits: true,
            caller: caller.clone(),
            tenant: Some(caller.enter(name.clone(), action).await?),
            item: String::new(),
            body: body.cloned().unwrap_or_default(),
            // The size only decides where the work runs, and no other request waits for this thread.
            n_bytes: 0,
        };
        Ok(Value::from_iter([(
            "result",
            operation.run(request, Ok).await?,
        )]))
    }
}
