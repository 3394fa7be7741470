//! The code that is generated from `proto/`. It is checked in, so that a build needs no compiler for protobuf.

use std::path::Path;

use prost::Message;
use prost_build::{Config, Module};
use prost_types::FileDescriptorSet;

const FILES: [&str; 3] = [
    "elacsym/v1/search.proto",
    "elacsym/v1/admin.proto",
    "vecstore/vecstore.proto",
];
const FOLDER: &str = "../../src/server/grpc/generated";

/// Messages whose fields are those of an object in a JSON request, and in a JSON response. The server converts them by name.
const IN_REQUESTS: &str = "Consistency Facet FullTextSearch LimitPer Point PositionChange Quotas Search SourcePosition .vecstore.NamespaceQuotas";
const IN_RESPONSES: &str = "Alias AliasPage AttributeSchema BatchResponse BulkLoadResponse CompactResponse EstimateResponse FullTextSearch Key \
    ListNamespacesResponse NamespaceDescription NamespaceSummary OperationError Quotas RowError Snapshot SnapshotList SourcePosition Tenant \
    TenantPage TenantStats Totals Traffic .vecstore.GetAggregateStatsResponse .vecstore.StatsResponse";

pub(crate) fn descriptors() -> FileDescriptorSet {
    protox::compile(FILES, ["../../proto"]).unwrap_or_else(|error| panic!("{error:?}"))
}

/// The names and contents of the generated files.
fn generate() -> Vec<(String, Vec<u8>)> {
    let mut config = Config::new();
    config.btree_map(["."]).disable_comments(["."]);
    for (names, attribute) in [
        (IN_REQUESTS, "#[derive(serde::Serialize)]"),
        (
            IN_RESPONSES,
            "#[derive(serde::Deserialize)]\n#[serde(default)]",
        ),
    ] {
        for name in names.split_whitespace() {
            let package = if name.starts_with('.') {
                ""
            } else {
                ".elacsym.v1."
            };
            config.message_attribute(format!("{package}{name}"), attribute);
        }
    }
    let mut descriptors = descriptors();
    let requests = descriptors.file.iter().map(|file| {
        (
            Module::from_protobuf_package_name(file.package()),
            file.clone(),
        )
    });
    let modules = config
        .generate(requests.collect())
        .expect("valid descriptors");
    // Reflection shows comments, and has no use for the positions of everything else.
    for source in descriptors
        .file
        .iter_mut()
        .filter_map(|file| file.source_code_info.as_mut())
    {
        source
            .location
            .retain(|location| location.leading_comments.is_some());
    }
    let sources = modules
        .into_iter()
        .map(|(module, code)| (module.to_file_name_or("_"), code.into_bytes()));
    sources
        .chain([
            ("descriptors.binpb".to_owned(), descriptors.encode_to_vec()),
            (
                "qdrant.binpb".to_owned(),
                qdrant_descriptors().encode_to_vec(),
            ),
        ])
        .collect()
}

/// Qdrant's interface has no generated code: the server converts its messages by these.
fn qdrant_descriptors() -> FileDescriptorSet {
    let mut descriptors = protox::compile(["qdrant/points.proto"], ["../../proto"])
        .unwrap_or_else(|error| panic!("{error:?}"));
    descriptors
        .file
        .iter_mut()
        .for_each(|file| file.source_code_info = None);
    descriptors
}

#[test]
#[expect(
    clippy::disallowed_methods,
    reason = "a switch of this test, not a setting"
)]
fn checked_in_grpc_code_matches_the_proto_files() {
    for (name, contents) in generate() {
        let path = Path::new(FOLDER).join(&name);
        if std::env::var_os("ELACSYM_TEST_WRITE_GOLDEN").is_some() {
            std::fs::write(&path, &contents).expect("the file is written");
        }
        assert!(
            std::fs::read(&path).is_ok_and(|found| found == contents),
            "{name} is stale: run `ELACSYM_TEST_WRITE_GOLDEN=1 cargo test --test contract`"
        );
    }
}
