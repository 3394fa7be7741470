//! Hard limits and defaults, each with its unit and rationale.

/// Longest namespace name, in bytes (the public API's limit).
pub const NAMESPACE_NAME_BYTES_MAX: usize = 128;
/// Longest string id, in bytes (the public API's limit).
pub const ID_BYTES_MAX: usize = 64;
/// Longest attribute name, in bytes (the public API's limit).
pub const ATTRIBUTE_NAME_BYTES_MAX: usize = 128;
/// Maximum number of attribute names a namespace may have (the public API's limit).
pub const ATTRIBUTES_MAX: usize = 1_024;
/// Largest value of one attribute, in bytes; for an array its total (the public API's limit).
pub const ATTRIBUTE_VALUE_BYTES_MAX: usize = 8 << 20;
/// Largest value of a filterable attribute, in bytes; for an array per element (the public API's limit).
pub const FILTERABLE_VALUE_BYTES_MAX: usize = 4 << 10;
/// Largest document, in bytes (the public API's limit).
pub const DOCUMENT_BYTES_MAX: usize = 64 << 20;
/// Maximum number of dimensions of a vector (the public API's limit).
pub const VECTOR_DIMS_MAX: usize = 10_752;
/// Maximum number of vector attributes in a namespace (the public API's limit).
pub const VECTOR_ATTRIBUTES_MAX: usize = 8;
/// Maximum number of vector attributes that models fill (the public API's limit).
pub const EMBEDDINGS_MAX: usize = 4;
/// Maximum number of entries of a sparse vector, in a document or a query (the public API's limit).
pub const SPARSE_ENTRIES_MAX: usize = 4_096;
/// Largest `limit`, and largest `offset + limit`, in rows (the public API's limit).
pub const QUERY_LIMIT_MAX: usize = 10_000;
/// Longest full-text query, in characters.
pub const TEXT_QUERY_CHARS_MAX: usize = 8_192;
/// Deepest nesting of a filter: bounds recursion on hostile input.
pub const FILTER_DEPTH_MAX: usize = 64;
/// Maximum number of nodes of a filter, list operands counted one each: bounds work on hostile input.
pub const FILTER_NODES_MAX: usize = 100_000;
/// Maximum text in the token filters of a request, in bytes: its tokens take up to 25 times as much memory.
pub const FILTER_TOKEN_BYTES_MAX: usize = 2 << 20;
/// Maximum memory of the copies of a request's filters that its facets count with, in bytes.
pub const FACET_FILTER_BYTES_MAX: u64 = 256 << 20;
/// Longest label of an aggregate or a group key, in bytes: each group of a response repeats it.
pub const LABEL_BYTES_MAX: usize = 1_024;
/// Longest SQL-like filter, in bytes: bounds parsing cost.
pub const FILTER_TEXT_BYTES_MAX: usize = 64 << 10;
/// Maximum number of patterns in a filter: bounds compilation cost.
pub const FILTER_PATTERNS_MAX: usize = 64;
/// Longest glob or regular expression, in bytes.
pub const PATTERN_BYTES_MAX: usize = 1_024;
/// Largest compiled pattern, in bytes: bounds memory and the work per byte of text.
pub const PATTERN_PROGRAM_BYTES_MAX: usize = 256 << 10;
/// Per-thread DFA cache of a pattern, in bytes; patterns that need more match more slowly.
pub const PATTERN_CACHE_BYTES_MAX: usize = 256 << 10;
/// Deepest nesting of `{...}` in a glob.
pub const GLOB_DEPTH_MAX: usize = 32;
/// Maximum number of keys of an `order by` (the public API's limit).
pub const ORDER_KEYS_MAX: usize = 8;
/// Maximum number of aggregates in a query (the public API's limit).
pub const AGGREGATES_MAX: usize = 8;
/// Maximum number of facets of a query: each is an aggregation.
pub const FACETS_MAX: usize = 32;
/// Maximum number of distinct values that a facet counts: bounds memory.
pub const FACET_VALUES_MAX: usize = 100_000;
/// Maximum number of group-by attributes: every group stores a key for each.
pub const GROUP_KEYS_MAX: usize = 8;
/// Maximum total size of the group keys held by one part of a scan: bounds memory for long keys.
pub const GROUPED_KEY_BYTES_MAX: usize = 64 << 20;
/// Deepest nesting of a rank expression: bounds recursion on hostile input.
pub const RANK_DEPTH_MAX: usize = 32;
/// Maximum number of clauses of a rank expression: each computes a value per row.
pub const RANK_CLAUSES_MAX: usize = 256;
/// Maximum number of clauses of all rank expressions of a request.
pub const REQUEST_CLAUSES_MAX: usize = 1_024;
/// Maximum number of distinct terms in the text clauses of a query, summed over them: each is looked up in every part.
pub const QUERY_TERMS_MAX: usize = 32_768;
/// Maximum memory of the highlights of a query, in bytes: each may copy a whole text.
pub const HIGHLIGHT_BYTES_MAX: usize = 128 << 20;
/// Maximum memory of the results of a request besides its largest, in bytes: each query may copy the same documents.
pub const FURTHER_RESULT_BYTES_MAX: u64 = 256 << 20;
/// Maximum number of computed attributes of a query (the public API's limit).
pub const COMPUTE_ATTRIBUTES_MAX: usize = 256;
/// Maximum number of searches in a recall measurement: each queries the namespace twice.
pub const RECALL_SEARCHES_MAX: usize = 1_000;
/// Maximum number of subqueries in one request (the public API's limit).
pub const SUBQUERIES_MAX: usize = 16;
/// Namespaces that a query reads besides its own.
pub const OTHER_NAMESPACES_MAX: usize = 15;
/// Rows that stand for one query vector.
pub const EXAMPLE_ROWS_MAX: usize = 256;
/// Rows that a query with `diversity` chooses from.
pub const DIVERSITY_CANDIDATES_MAX: usize = 1_000;
/// Bytes of the annotations of a schema, which every manifest holds.
pub const ANNOTATION_BYTES_MAX: usize = 256 << 10;
/// Sources in which one namespace has a position.
pub const SOURCES_MAX: usize = 64;
/// Bytes of the name of such a source.
pub const SOURCE_NAME_BYTES_MAX: usize = 128;
/// Bytes of the cursor of a position, which every manifest holds.
pub const POSITION_CURSOR_BYTES_MAX: usize = 16 << 10;
/// The time for which a query waits for a position, milliseconds.
pub const POSITION_WAIT_MS: u64 = 10_000;
/// Aliases of one namespace.
pub const ALIASES_MAX: usize = 32;
/// Largest request body, in bytes, as sent and decoded: one request is one slot until larger requests are
/// split into parts.
pub const REQUEST_BODY_BYTES_MAX: usize = 256 << 20;
/// Default memory for the bodies of all requests on a large machine: one of the largest size, which parses into up to three times that.
pub const INFLIGHT_BODY_BYTES: u64 = 1 << 30;
/// Maximum number of operations in one write: each is validated alone, under the lock of the log.
pub const OPERATIONS_MAX: usize = 50_000;
/// Versions of a document in one response.
pub const VERSIONS_MAX: usize = 1_000;
/// Fragments of one highlight.
pub const FRAGMENTS_MAX: usize = 1_024;
/// Edits of a fuzzy match.
pub const FUZZY_EDITS_MAX: u8 = 2;
/// The recall that a query may aim for.
pub const TARGET_RECALLS: std::ops::RangeInclusive<f64> = 0.5..=0.999;
/// The weight of a field in a search box.
pub const SEARCH_FIELD_WEIGHTS: std::ops::RangeInclusive<f64> = 1e-6..=1e6;
/// The fraction of a percentile.
pub const PERCENTILE_FRACTIONS: std::ops::RangeInclusive<f64> = 0.0..=1.0;
/// Maximum number of group-by attributes whose elements form groups of their own.
pub const GROUP_LISTS_MAX: usize = 1;
/// The length of an idempotency key, in bytes.
pub const IDEMPOTENCY_KEY_BYTES: std::ops::RangeInclusive<usize> = 1..=255;
/// The `max_segments` that a namespace may set.
pub const MERGE_SEGMENT_COUNTS: std::ops::RangeInclusive<u64> = 2..=1_000;
/// The `dead_percent` that a namespace may set.
pub const MERGE_DEAD_PERCENTS: std::ops::RangeInclusive<u32> = 1..=100;
/// Maximum number of rows one `delete_by_filter` deletes (the public API's limit).
pub const DELETE_BY_FILTER_ROWS_MAX: usize = 5_000_000;
/// Maximum number of rows one `patch_by_filter` patches (the public API's limit).
pub const PATCH_BY_FILTER_ROWS_MAX: usize = 50_000;
/// Maximum size of the stored documents that a write group patches or reads, and of the changes of one by-filter write:
/// they are held in memory and go into one slot.
pub const STORED_DOCUMENTS_BYTES_MAX: u64 = 128 << 20;
/// Body size at which a write group closes, to keep slot objects reasonably small.
pub const GROUP_BYTES_MAX: usize = 64 << 20;
/// Largest frame written to a slot, in uncompressed bytes. Every release reads frames of this size.
pub const FRAME_BYTES_MAX: usize = 512 << 20;
/// Largest frame read from a slot: bounds memory on hostile objects. Older releases write sparse rows beyond [`FRAME_BYTES_MAX`].
pub const FRAME_READ_BYTES_MAX: usize = u32::MAX as usize;
/// Rows that fit a frame under the widest schema, not counting text and lists.
pub const WIDE_BATCH_ROWS: usize = 8_192;
/// Maximum number of documents whose texts one write embeds: their vectors are in memory at once. Loads fall back to such batches.
pub const EMBEDDED_ROWS_MAX: usize = WIDE_BATCH_ROWS;
/// Slots of one block (protocol: rotation).
pub const BLOCK_SLOTS_MAX: u32 = 256;
/// Body bytes after which a block is closed (protocol: rotation).
pub const BLOCK_BYTES_MAX: u64 = 100 << 20;
/// Rows of one chunk of the tail.
pub const CHUNK_ROWS_MAX: usize = 4_096;
/// Tail size at which writes are throttled.
pub const TAIL_BYTES_SLOW: u64 = 128 << 20;
/// Tail size at which writes are rejected with 429.
pub const TAIL_BYTES_MAX: u64 = 256 << 20;
/// Batch ids remembered in the state, one per slot: lets a writer whose anchor failed find its own batch.
pub const BATCH_IDS_KEPT: usize = 1_024;
/// Maximum number of writes queued for a namespace's next commit; further ones get 503.
pub const WRITE_QUEUE_MAX: usize = 4_096;
/// Maximum `num_shards` of a namespace (the public API's limit).
pub const SHARDS_MAX: u32 = 256;
/// Lost commit races after which a write fails with 503: another node is writing much faster.
pub const LOST_SLOTS_MAX: u32 = 64;
/// Requests with an `Idempotency-Key` remembered in the state.
pub const KEYED_REQUESTS_KEPT: usize = 1_024;
/// Maximum number of rows in a segment: row numbers are u32, with headroom for arithmetic.
pub const SEGMENT_ROWS_MAX: u64 = 1 << 31;
/// Maximum number of rows that a query may scan in segments that lack an index it needs.
pub const UNINDEXED_ROWS_MAX: u64 = 200_000;
/// Maximum number of attributes with statistics per segment: bounds entries and manifests. The others cannot be pruned on.
pub const SEGMENT_STATS_MAX: usize = 64;
/// Bytes of a text bound in a segment's stats.
pub const STATS_TEXT_BYTES_MAX: usize = 64;
/// Maximum number of distinct values listed in an attribute's statistics; beyond it, only the bounds are kept.
pub const STATS_VALUES_MAX: usize = 16;
/// Longest listed string value, in bytes.
pub const STATS_VALUE_BYTES_MAX: usize = 32;
/// Maximum number of values listed per segment, across all attributes: bounds entries and manifests.
pub const SEGMENT_VALUES_MAX: usize = 128;
/// Tail memory that triggers a flush: enough for a reasonably sized segment.
pub const FLUSH_BYTES: u64 = 64 << 20;
/// Memory for the segments of all bulk loads of a node, in bytes.
pub const BULK_BYTES: u64 = 512 << 20;
/// Unflushed slots that trigger a flush on an HTTP store: bounds log replay on open.
pub const FLUSH_SLOTS_HTTP: u64 = 2_048;
/// The same on a local disk, where a slot is read in microseconds.
pub const FLUSH_SLOTS_LOCAL: u64 = 16_384;
/// Unflushed slots from which a flush on an HTTP store pays. Its requests cost as much as reading so many slots half a dozen times, and
/// opening reads them in one window.
pub const FLUSH_PAYS_SLOTS: u64 = 24;
/// Default delay of a flush that pays. Long, because a flush costs several store requests and thousands of namespaces may receive a
/// few rows each.
pub const FLUSH_AGE_MS: u64 = 60 * 60 * 1_000;
/// Number of similarly sized segments merged at a time.
pub const COMPACTION_FAN_IN: usize = 8;
/// Number of small segments above which some are merged regardless of size.
pub const COMPACTION_SEGMENTS_MAX: usize = 16;
/// Target segment size in logical bytes; a merge needs about three times as much memory.
pub const COMPACTION_TARGET_BYTES: u64 = 256 << 20;
/// Target segment size in rows.
pub const COMPACTION_TARGET_ROWS: u64 = 1_000_000;
/// Percentage of deleted rows at which a segment is rewritten.
pub const COMPACTION_DEAD_PERCENT: u64 = 20;
/// Minimum deleted rows for such a rewrite.
pub const COMPACTION_DEAD_ROWS: u64 = 1_000;
/// Lowest allowed merge rate limit, in bytes per second: other nodes would presume a slower worker dead.
pub const COMPACTION_RATE_MIN: u64 = 4 << 20;
/// Default minimum rows of a vector index across segments.
pub const VECTOR_INDEX_ROWS_MIN: u64 = 8_192;
/// Default working memory of the build of a vector index, bytes.
pub const VECTOR_INDEX_BUILD_BYTES: u64 = 512 << 20;
/// Maximum live rows of one vector index. Its row numbers, which count deleted rows too, have 32 bits.
pub const VECTOR_INDEX_ROWS_MAX: u64 = 1 << 31;
/// Default rows in a partition of a vector index.
pub const VECTOR_INDEX_PARTITION_ROWS: u64 = 1 << 20;
/// Maximum partitions of a vector index whose root lists all groups. That takes a few MB at most, and spares a round trip.
pub const VECTOR_INDEX_ROOT_PARTITIONS_MAX: usize = 32;
/// Time for which the segments must stay unchanged before a vector index is built, milliseconds.
pub const VECTOR_INDEX_QUIET_MS: u64 = 3_000;
/// Retention period of historical states.
pub const HISTORY_MS: u64 = 60 * 60 * 1_000;
/// Maximum number of manifests retained for history, since the state lists each one. More are thinned out.
pub const HISTORY_MANIFESTS_MAX: usize = 256;
/// The difference between the store's clock and a node's from which one of them counts as wrong, milliseconds.
pub const CLOCK_SKEW_MS_MAX: u64 = 10 * 60 * 1_000;
/// Snapshots per namespace: every manifest lists them.
pub const SNAPSHOTS_MAX: usize = 1_000;
/// Delay between replacing an object and garbage collection, and between collections; each costs two LISTs.
pub const GC_INTERVAL_MS: u64 = 15 * 60 * 1_000;
/// Time without an upload after which a claim's files are treated as garbage.
pub const GC_CLAIM_GRACE_MS: u64 = 60 * 60 * 1_000;
/// Period during which a dropped namespace can be restored.
pub const UNDELETE_GRACE_MS: u64 = 24 * 60 * 60 * 1_000;
/// Number of newest log blocks retained even when flushed.
pub const KEEP_BLOCKS: u64 = 2;
/// Initial timeout for another node's flush claim: longer than most flushes take.
pub const CLAIM_PATIENCE_MS: u64 = 5_000;
/// Maximum number of namespaces in a dirty hint: bounds the reader's batch size.
pub const DIRTY_NAMESPACES_MAX: usize = 1_024;
/// Largest dirty hint that is read, in bytes: fits a full hint of maximum-length names, with headroom.
pub const DIRTY_HINT_BYTES_MAX: u64 = 512 << 10;
/// Maximum number of locally written namespaces queued for a dirty hint; the sweep finds any overflow.
pub const DIRTY_NOTES_MAX: usize = 65_536;
/// Maximum number of dirty hints listed per finder round; the rest wait for later rounds.
pub const HINTS_LISTED_MAX: usize = 1_000;
/// Maximum number of dirty hints read per finder round.
pub const HINTS_READ_MAX: usize = 64;
/// Maximum number of hinted namespaces that the finder tracks; at the limit it stops reading hints until some are done.
pub const HINTED_NAMESPACES_MAX: usize = 65_536;
/// Maximum number of namespaces that a node's finder processes concurrently.
pub const FINDER_IN_FLIGHT_MAX: usize = 4;
/// Maximum number of namespaces swept per finder round.
pub const SWEPT_PER_ROUND_MAX: usize = 16;
/// Interval between finder rounds.
pub const FIND_INTERVAL_MS: u64 = 10_000;
/// Interval between purges of hidden documents.
pub const MAINTENANCE_SECONDS: u64 = 60 * 60;
/// Delay between an expiry and its automatic purge: the clock error that loses no document.
pub const EXPIRY_GRACE_SECONDS: u64 = 60 * 60;
/// Interval between sweeps over all names.
pub const SWEEP_MS: u64 = 24 * 60 * 60 * 1_000;
/// Idle time after which a namespace with nothing to flush is closed.
pub const IDLE_MS: u64 = 10 * 60 * 1_000;
/// Number of open namespaces at which a node starts closing idle ones.
pub const OPEN_NAMESPACES_MAX: usize = 10_000;
/// Size of a segment file block: the unit of checksumming and caching. Part of the format.
pub const FILE_BLOCK_BYTES: u64 = 64 << 10;
/// The bytes that a remote store sends in the time of one request.
pub const REQUEST_PRICE_BYTES: u64 = 1 << 20;
/// Largest block request, in bytes: parallel requests are faster than a single larger one.
pub const CACHE_GET_BYTES_MAX: u64 = 8 << 20;
/// Maximum number of in-flight block requests per node: bounds connections. A cold query over ten segments issues up to 200.
pub const CACHE_GETS_MAX: usize = 512;
/// Maximum size of one read through the cache, and of the blocks it touches: bounds the caller's memory.
pub const CACHE_READ_BYTES_MAX: u64 = 256 << 20;
/// Cap on the default cache size: serves queries over a million vectors in well under 600 MiB.
pub const CACHE_BYTES_DEFAULT_MAX: u64 = 512 << 20;
/// Default size of the result cache: some ten thousand pages of ids.
pub const RESULT_CACHE_BYTES: u64 = 32 << 20;
/// Default memory budget for the columns and documents read by concurrent queries.
pub const QUERY_BYTES_DEFAULT: u64 = 1 << 30;
/// Minimum cache size: a smaller cache would hold little more than the request in flight.
pub const CACHE_BYTES_MIN: u64 = 16 << 20;
/// Smallest `memory.limit`. The program and its threads take about a quarter of it.
pub const MEMORY_LIMIT_BYTES_MIN: u64 = 256 << 20;
/// Minimum disk cache size: eviction frees an eighth of a share at a time.
pub const CACHE_DISK_BYTES_MIN: u64 = 512 << 20;
