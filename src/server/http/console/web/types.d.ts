// Types for the checker; the browser never loads this file.

/** A JSON value. Integers beyond 2^53 are `bigint`. */
type Json = null | boolean | number | bigint | string | Json[] | JsonObject;
type JsonObject = { [name: string]: Json | undefined };
type Id = string | number | bigint;
type Row = JsonObject & { id: Id };
type Child = Node | string | false | null | undefined | Child[];

/** An API request. The same value is sent and rendered as code. */
interface ApiRequest {
  method: string;
  path: string;
  body?: JsonObject;
  file?: File;
  headers?: Record<string, string>;
}

/** How the server read the text of a search box. */
interface Interpretation {
  corrections: Record<string, string[]>;
  warnings: string[];
}

interface QueryResult {
  rows?: Row[];
  total?: number;
  search?: Interpretation;
  facets?: Record<string, { values: { value: Json; count: number }[]; distinct: number | null }>;
}

interface QueryReply extends QueryResult {
  results?: QueryResult[];
  next_cursor?: string;
  aggregations?: JsonObject;
  performance: { server_total_ms: number };
}

interface AttributeConfig {
  type: string;
  ann?: boolean;
  embed?: { attribute: string };
  filterable?: boolean;
  full_text_search?: { tokenizer: string };
}

interface Attribute extends AttributeConfig {
  name: string;
}

interface Stats {
  rows: number;
  seq: number;
  distance_metric: string | null;
  flushed_seq: number;
  claims: { kind: string }[];
  compaction: { debt_bytes: number };
  tail: { rows: number; logical_bytes: number };
  wal: { bytes: number };
  segments: {
    count: number;
    deleted_rows: number;
    document_bytes: number;
    index_bytes: number;
    by_level: { level: number; rows: number; segments: number; logical_bytes: number }[];
  };
}

interface Namespace {
  name: string;
  idType: string;
  attributes: Attribute[];
  stats: Stats;
}

interface RequestPanel {
  element: HTMLElement;
  /** Lists a request under a label, replacing an earlier one, and returns it. */
  add(label: string, request: ApiRequest): ApiRequest;
  /** Like `add`, and selects the request. */
  show(label: string, request: ApiRequest): ApiRequest;
}

interface Page {
  namespace: Namespace | null;
  params: URLSearchParams;
  panel: RequestPanel;
  /** Aborted when the user leaves the page. */
  signal: AbortSignal;
}

interface NamespacePage extends Page {
  namespace: Namespace;
}

/** The chosen values of a facet, or the bounds of a slider. */
interface FacetChoice {
  values?: Json[];
  min?: number;
  max?: number;
}

interface SearchState {
  text: string;
  /** The document whose neighbours are wanted. */
  like: { row: Row; attribute: string } | null;
  choices: Map<string, FacetChoice>;
  sort: [attribute: string, direction: string] | null;
  /** The attribute of which each value has only its best hit; empty for none. */
  onePer: string;
  isDiverse: boolean;
  page: number;
  isTable: boolean;
}

/** A snapshot or a backup. */
interface Checkpoint {
  name: string;
  created_at: string;
  rows: number;
}

interface LoadReply {
  errors: { line: number; error: string }[];
  notes: string[];
}

interface LoadPreview extends LoadReply {
  rows: Row[];
  schema: Record<string, AttributeConfig>;
}

interface LoadReport extends LoadReply {
  rows_upserted: number;
  rows_repeated: number;
  rows_replaced: number;
  rows_failed: number;
}

interface Health {
  status: string;
  version: string;
  store: { url: string; error: string | null; write_error: string | null };
  unreadable_namespaces: { namespace: string; object: string }[];
}

interface JsonSchema {
  $ref?: string;
  type?: string | string[];
  description?: string;
  enum?: Json[];
  const?: Json;
  anyOf?: JsonSchema[];
  oneOf?: JsonSchema[];
  items?: JsonSchema;
  properties?: Record<string, JsonSchema>;
  additionalProperties?: JsonSchema;
  required?: string[];
  format?: string;
}

interface Operation {
  operationId: string;
  summary: string;
  parameters?: { name: string; in: string; required: boolean; schema: JsonSchema }[];
  requestBody?: { content: Record<string, { schema: JsonSchema }> };
  responses: Record<string, { content?: Record<string, { schema: JsonSchema }> }>;
}

interface OpenApi {
  info: { description: string };
  paths: Record<string, Record<string, Operation>>;
  components: { schemas: Record<string, JsonSchema> };
}
