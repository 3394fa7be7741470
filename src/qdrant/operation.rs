//! The calls of the API, whichever transport brings them.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::FutureExt;
use futures::future::BoxFuture;
use serde_json::{Map, Value, json};

use super::collection::Collection;
use super::field::Field;
use super::memory::{SharedMemory, translation_bytes_max};
use super::query::{self, Form, Matrix, Reply};
use super::updates::{self, UpdateKind};
use super::{aliases, settings};
use crate::error::{Code, Error, ErrorKind, Result, allowance};
use crate::runtime::meter::Meter;
use elacsym_api::wire::json::reader::{parse_object, parse_object_of_records};
use elacsym_api::{Action, Caller, Tenant};

/// The release of Qdrant whose interface is served. Clients warn if theirs is more than one minor version away.
const INTERFACE_VERSION: &str = "1.20.0";

/// Attempts of a read whose state is collected, as many as a query of the engine has.
const READ_ATTEMPTS_MAX: usize = 3;

/// The reply that clients check first. Their tests demand this title, and a commit of 40 characters.
pub fn version() -> Value {
    json!({"title": "qdrant - vector search engine", "version": INTERFACE_VERSION, "commit": "0".repeat(40)})
}

/// The text of an error, after the words by which clients tell its kind.
pub fn describe_error(error: &Error) -> String {
    let kind = match error.kind() {
        ErrorKind::InvalidRequest if error.code() == Code::Malformed => "Bad request",
        ErrorKind::NotFound => "Not found",
        ErrorKind::Malformed => "Validation error in JSON body",
        ErrorKind::InvalidRequest | ErrorKind::Conflict => "Wrong input",
        ErrorKind::Unauthenticated | ErrorKind::PermissionDenied => "Forbidden",
        _ => return error.message().to_owned(),
    };
    format!("{kind}: {}", error.message())
}

/// A call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    /// Lists the collections.
    ListCollections,
    /// Lists all aliases.
    ListAliases,
    /// Creates, renames and deletes aliases.
    ChangeAliases,
    /// Lists the aliases of a collection.
    CollectionAliases,
    /// Tells whether a collection exists.
    Exists,
    /// Describes a collection.
    Describe,
    /// Creates a collection.
    Create,
    /// Changes the settings of a collection.
    Configure,
    /// Deletes a collection.
    Delete,
    /// Records a payload index.
    CreateIndex,
    /// Forgets the payload index of the request's item.
    DeleteIndex,
    /// Adds the vector that the item names.
    AddVector,
    /// Removes the vector that the item names.
    RemoveVector,
    /// Changes points.
    Update(UpdateKind),
    /// Makes several changes to points.
    UpdateBatch,
    /// Returns the point whose id is the item.
    Point,
    /// Returns points by id.
    Retrieve,
    /// Returns a page of points.
    Scroll,
    /// Counts points.
    Count,
    /// Counts the values at a path.
    Facet,
    /// Searches.
    Query(Form, Reply),
    /// Finds the neighbours within a sample.
    Matrix(Matrix),
}

/// The input of a call.
pub struct Request {
    /// The sender.
    pub caller: Caller,
    /// The collection, admitted for the [action](Operation::action) of a call that has one.
    pub tenant: Option<Tenant>,
    /// The path, the name or the id that some calls have beside their collection.
    pub item: String,
    /// The body.
    pub body: Value,
    /// The size of the body as it was sent.
    pub n_bytes: u64,
    /// Whether the sender has asked to wait for a change, which only decides the status in the reply.
    pub waits: bool,
}

impl Operation {
    /// The action that it needs in its collection; `None` if it names none.
    pub fn action(self) -> Option<Action> {
        Some(match self {
            Self::ListCollections | Self::ListAliases | Self::ChangeAliases => return None,
            Self::CollectionAliases
            | Self::Exists
            | Self::Describe
            | Self::Point
            | Self::Retrieve
            | Self::Scroll
            | Self::Count
            | Self::Facet
            | Self::Matrix(_)
            | Self::Query(..) => Action::Read,
            Self::Create
            | Self::Configure
            | Self::CreateIndex
            | Self::DeleteIndex
            | Self::AddVector
            | Self::RemoveVector
            | Self::Update(_)
            | Self::UpdateBatch => Action::Write,
            Self::Delete => Action::Manage,
        })
    }

    /// Parses the JSON body of the call; an empty body is an empty object. Errors: `InvalidRequest`; those of the meter.
    pub fn parse_body(self, body: &[u8], meter: &Meter) -> Result<Value> {
        if body.trim_ascii().is_empty() {
            return Ok(Map::new().into());
        }
        let fields = match self {
            Self::Update(_) | Self::UpdateBatch => parse_object_of_records(body, meter),
            _ => parse_object(body, meter),
        };
        fields
            .map(Value::Object)
            .map_err(|error| match error.kind() {
                ErrorKind::Malformed => Error::invalid(error.message()),
                _ => error,
            })
    }

    /// Makes the call, and returns what `encode` makes of the `result` of its reply. A large result is encoded on the compute pool.
    ///
    /// Errors and cancel safety: those of the service; `TooLarge` if the translation of the request needs too much memory.
    pub fn run<T: Send + 'static>(
        self,
        request: Request,
        encode: impl FnOnce(Value) -> Result<T> + Send + 'static,
    ) -> BoxFuture<'static, Result<T>> {
        let max_bytes = translation_bytes_max(request.n_bytes);
        let tenant = request.tenant.clone();
        let mut call = self.call(request);
        async move {
            // A request is translated piece by piece between its reads, on the event loop.
            let poll = |context: &mut Context<'_>| {
                allowance::within(max_bytes, || call.poll_unpin(context))
                    .unwrap_or_else(|error| Poll::Ready(Err(error)))
            };
            let (result, memory) = poll_fn(poll).await?;
            let Some((tenant, memory)) = tenant.zip(memory) else {
                return encode(result);
            };
            let n_bytes = memory.lock().held_bytes();
            let encode = move || {
                let _memory = memory;
                encode(result)
            };
            tenant.compute(n_bytes, encode).await
        }
        .boxed()
    }

    /// Returns the result, and its memory if the call has opened a collection.
    fn call(self, request: Request) -> BoxFuture<'static, Result<(Value, Option<SharedMemory>)>> {
        async move {
            let caller = &request.caller;
            let body = Field::root(&request.body);
            let result = match (self, &request.tenant) {
                (Self::ListCollections, _) => aliases::list_collections(caller).await?,
                (Self::ListAliases, _) => aliases::list(caller, None).await?,
                (Self::ChangeAliases, _) => aliases::change(caller, &body).await?,
                (_, None) => {
                    return Err(Error::internal(
                        "the call was not admitted to its collection",
                    ));
                }
                (Self::Exists, Some(tenant)) => {
                    json!({"exists": Collection::find(tenant).await?.is_some()})
                }
                (Self::Create, Some(tenant)) => settings::create(tenant, &body).await?,
                // Refuses the namespace of another API, which an application may take for its own old collection.
                (Self::Delete, Some(tenant)) => match Collection::find(tenant).await? {
                    Some(_) => aliases::delete_collection(tenant).await?,
                    None => false.into(),
                },
                (_, Some(tenant)) if self.action() == Some(Action::Write) => {
                    let collection = Collection::open(tenant).await?.for_writing();
                    let memory = Arc::clone(&collection.memory);
                    let waits = request.waits;
                    let mut result = self.write(collection, request).boxed().await?;
                    if !waits {
                        updates::acknowledge(&mut result);
                    }
                    return Ok((result, Some(memory)));
                }
                (_, Some(tenant)) => {
                    let collection = Collection::open(tenant).await?;
                    let (result, memory) = self.read_one_state(collection, request).boxed().await?;
                    return Ok((result, Some(memory)));
                }
            };
            Ok((result, None))
        }
        .boxed()
    }

    async fn write(self, mut collection: Collection, request: Request) -> Result<Value> {
        let body = &Field::root(&request.body);
        let item = &request.item;
        match self {
            Self::Configure => collection.update(body).await,
            Self::CreateIndex => collection.create_index(body).await,
            Self::DeleteIndex => collection.set_index(item, None).await,
            Self::AddVector => collection.add_vector(item, body).await,
            Self::RemoveVector => collection.remove_vector(item).await,
            Self::Update(kind) => {
                updates::apply(collection, Some(kind), request.body, request.n_bytes).await
            }
            Self::UpdateBatch => {
                updates::apply(collection, None, request.body, request.n_bytes).await
            }
            _ => Err(Error::internal("the call changes no collection")),
        }
    }

    /// Runs a read, and again on a newer state if a file of its state is collected meanwhile.
    async fn read_one_state(
        self,
        mut collection: Collection,
        mut request: Request,
    ) -> Result<(Value, SharedMemory)> {
        if let Self::Query(form, reply) = self {
            query::restate(form, reply, &mut request.body)?;
        }
        for attempt in 0..READ_ATTEMPTS_MAX {
            if attempt > 0 {
                collection = collection.reopen().await?;
            }
            match self.read(&collection, &request).await {
                Err(error) if error.code() == Code::StateNotRetained => {}
                result => return Ok((result?, collection.memory)),
            }
        }
        let message = format!(
            "the files of collection `{}` were replaced {READ_ATTEMPTS_MAX} times during this request: try again, or raise `retention.history`",
            collection.tenant.name()
        );
        Err(Error::unavailable(message))
    }

    async fn read(self, collection: &Collection, request: &Request) -> Result<Value> {
        let body = &Field::root(&request.body);
        match self {
            Self::CollectionAliases => {
                aliases::list(&request.caller, Some(collection.tenant.name())).await
            }
            Self::Describe => collection.describe().await,
            Self::Point => collection.point(&request.item).await,
            Self::Retrieve => collection.retrieve(body).await,
            Self::Scroll => collection.scroll(body).await,
            Self::Count => collection.count_points(body).await,
            Self::Facet => collection.facet(body).await,
            Self::Matrix(form) => form.run(collection, body).await,
            Self::Query(form, reply) => query::run(collection, form, reply, body).await,
            _ => Err(Error::internal("the call reads no collection")),
        }
    }
}
