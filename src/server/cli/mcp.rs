//! `elacsym mcp`: the Model Context Protocol on standard input and output, for a bucket, a server or a folder.

use elacsym_client::Client;
use rmcp::model::{
    CacheScope, CallToolRequestParams, CallToolResponse, CallToolResult, ContentBlock,
    ListToolsResult, PaginatedRequestParams, ResultType, ServerConfig,
};
use rmcp::service::{RequestContext, ServerInitializeError};
use rmcp::{ErrorData, RoleServer, ServerHandler, ServiceExt};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::mcp_args::McpArgs;
use super::mcp_folder::Folder;
use super::startup;
use super::target::with_client_and_service;
use crate::config::McpMode;
use crate::error::{Error, Result};
use crate::mcp::{ToolServer, server_info};

/// Serves until the input ends.
pub(super) fn mcp(args: &McpArgs) -> Result<()> {
    let mut target = args.target.clone();
    let folder = args
        .folder
        .as_deref()
        .map(|path| Folder::new(path, args, &mut target));
    let folder = folder.transpose()?;
    // Clients start this command in a folder of their choice, where a relative path would become a new, empty store.
    if let Some(settings) = target
        .bucket_settings()?
        .filter(|settings| settings.server.mcp != McpMode::ReadWrite && folder.is_none())
    {
        startup::runtime()?.block_on(startup::check_store_exists(&settings.storage.url))?;
    }
    with_client_and_service(&target, async |client, bucket| match bucket {
        Some(bucket) => {
            if folder.is_some() {
                bucket.start_backfills();
            }
            let tools = ToolServer::new(bucket.service().authenticate(None).await?);
            offer(tools, client, folder.as_ref()).await
        }
        None => offer(Relay(client.clone()), client, folder.as_ref()).await,
    })
}

async fn offer(tools: impl ServerHandler, client: &Client, folder: Option<&Folder>) -> Result<()> {
    match folder {
        Some(folder) => {
            folder.check_model(client).await?;
            serve(folder.tools(tools), folder.follow(client)).await
        }
        None => serve(tools, std::future::pending()).await,
    }
}

/// `work` begins after the handshake, which it must not hold up.
async fn serve(handler: impl ServerHandler, work: impl Future<Output = ()> + Send) -> Result<()> {
    let connection = match handler.serve(rmcp::transport::stdio()).await {
        Ok(connection) => connection,
        Err(ServerInitializeError::ConnectionClosed(_)) => return Ok(()),
        Err(error) => {
            return Err(
                Error::invalid("expected an MCP client on standard input").with_source(error)
            );
        }
    };
    let end = tokio::select! {
        end = connection.waiting() => end,
        () = work => return Ok(()),
    };
    end.map(drop)
        .map_err(|error| Error::internal("the MCP connection failed").with_source(error))
}

/// A handler that passes requests to a server, whose settings and keys then decide on the tools.
struct Relay(Client);

impl Relay {
    /// Returns the server's result or protocol error. Errors: those of the HTTP request.
    async fn forward<T: DeserializeOwned>(
        &self,
        method: &str,
        parameters: Value,
    ) -> Result<Result<T, ErrorData>> {
        let request = json!({"jsonrpc": "2.0", "id": 1, "method": method, "params": parameters});
        let mut response = self.0.mcp(&request).await?;
        let outcome = match response.get_mut("error") {
            Some(error) => serde_json::from_value(error.take()).map(Err),
            None => serde_json::from_value(
                response
                    .get_mut("result")
                    .map(Value::take)
                    .unwrap_or_default(),
            )
            .map(Ok),
        };
        outcome.map_err(|error| {
            Error::unavailable("the server at `--url` did not answer in MCP").with_source(error)
        })
    }
}

impl ServerHandler for Relay {
    fn get_info(&self) -> ServerConfig {
        server_info()
    }

    async fn list_tools(
        &self,
        _: Option<PaginatedRequestParams>,
        _: RequestContext<RoleServer>,
    ) -> Result<ListToolsResult, ErrorData> {
        let outcome = self.forward("tools/list", json!({})).await;
        let list: ListToolsResult =
            outcome.map_err(|error| ErrorData::internal_error(error.chain(), None))??;
        Ok(ListToolsResult::with_all_items(list.tools)
            .with_ttl_ms(list.ttl_ms.unwrap_or(0))
            .with_cache_scope(CacheScope::Private))
    }

    async fn call_tool(
        &self,
        request: CallToolRequestParams,
        context: RequestContext<RoleServer>,
    ) -> Result<CallToolResponse, ErrorData> {
        let call = self.forward(
            "tools/call",
            json!({"name": request.name, "arguments": request.arguments.unwrap_or_default()}),
        );
        let mut result: CallToolResult = match context.ct.run_until_cancelled(call).await {
            Some(Ok(outcome)) => outcome?,
            Some(Err(error)) => CallToolResult::error(vec![ContentBlock::text(error.chain())]),
            None => return Err(ErrorData::internal_error("the call was cancelled", None)),
        };
        // The client may speak a newer revision than the relay does with the server.
        result.result_type = Some(ResultType::COMPLETE);
        Ok(result.into())
    }
}
