//! The tool table. The doc comments of a tool's arguments are the description that a model reads.

use std::sync::LazyLock;

use elacsym_api::{Action, Caller};
use futures::FutureExt;
use futures::future::BoxFuture;
use rmcp::model::ToolAnnotations;
use schemars::JsonSchema;
use schemars::generate::SchemaSettings;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value as Json};

use super::{read, write};
use crate::config::McpMode;
use crate::error::{Code, Error, ErrorKind, Result};

type Handler = Box<dyn Fn(Caller, Json) -> Result<BoxFuture<'static, Result<Json>>> + Send + Sync>;

pub(super) struct Tool {
    pub(super) definition: rmcp::model::Tool,
    /// The action that a caller needs in some namespace to be offered the tool.
    action: Action,
    handler: Handler,
}

pub(super) static TOOLS: LazyLock<[Tool; 8]> = LazyLock::new(|| {
    [
        Tool::new("list_namespaces", Action::Read, read::list_namespaces),
        Tool::new("describe_namespace", Action::Read, read::describe_namespace),
        Tool::new("search", Action::Read, read::search),
        Tool::new("get_documents", Action::Read, read::get_documents),
        Tool::new("aggregate", Action::Read, read::aggregate),
        Tool::new("write_documents", Action::Write, write::write_documents),
        Tool::new("branch", Action::Write, write::branch),
        Tool::new("undo", Action::Manage, write::undo),
    ]
});

pub(super) fn find(name: &str) -> Option<&'static Tool> {
    TOOLS.iter().find(|tool| tool.definition.name == name)
}

impl Tool {
    fn new<A, F>(name: &'static str, action: Action, run: fn(Caller, A) -> F) -> Self
    where
        A: DeserializeOwned + JsonSchema + 'static,
        F: Future<Output = Result<Json>> + Send + 'static,
    {
        // Not every client follows references.
        let settings = SchemaSettings::draft2020_12()
            .with(|settings| (settings.inline_subschemas, settings.meta_schema) = (true, None));
        let mut schema = settings.into_generator().into_root_schema_for::<A>();
        schema.remove("title");
        let description = schema.remove("description").unwrap_or_default();
        // Clients copy it to a header, by which a load balancer can route.
        if let Some(namespace) = schema.pointer_mut("/properties/namespace") {
            namespace["x-mcp-header"] = "Namespace".into();
        }
        let definition = rmcp::model::Tool::new(
            name,
            description.as_str().unwrap_or_default().replace('\n', " "),
            schema.ensure_object().clone(),
        );
        let handler = move |caller, arguments: Json| {
            let arguments = serde_path_to_error::deserialize(arguments)
                .map_err(|error| Error::malformed(format!("invalid arguments: {error}")))?;
            Ok(run(caller, arguments).boxed())
        };
        Self {
            definition: definition.with_annotations(
                ToolAnnotations::new()
                    .read_only(action == Action::Read)
                    .open_world(false),
            ),
            action,
            handler: Box::new(handler),
        }
    }

    /// Checks that the settings and the key allow the tool. Errors: `PermissionDenied`.
    pub(super) fn check(&self, caller: &Caller) -> Result<()> {
        if self.action != Action::Read && caller.service().settings().mcp != McpMode::ReadWrite {
            let message = format!(
                "`{}` changes data, which needs the setting `server.mcp = \"read_write\"`",
                self.definition.name
            );
            return Err(Error::new(
                ErrorKind::PermissionDenied,
                Code::Forbidden,
                message,
            ));
        }
        caller.check_any_namespace(self.action)
    }

    pub(super) async fn call(
        &self,
        caller: &Caller,
        mut arguments: Map<String, Json>,
    ) -> Result<Json> {
        self.check(caller)?;
        // Models send null or empty text for the arguments that they do not use.
        arguments.retain(|_, value| !value.is_null() && value != "");
        (self.handler)(caller.clone(), arguments.into())?.await
    }
}
