//! Small compressed gRPC calls whose messages end in a long run of zeros.

use std::io::Write;

use flate2::Compression;
use flate2::write::GzEncoder;
use prost::encoding::{WireType, encode_key, encode_varint};

pub(super) const RESOURCE_EXHAUSTED: u8 = 8;
/// The numbers of fields of `Value`, `Filter` and `WriteRequest`.
const VECTOR_VALUE: u32 = 7;
pub(super) const LIST_VALUE: u32 = 8;
pub(super) const COMPARISON: u32 = 2;
pub(super) const PATCH_BY_FILTER: u32 = 12;

const PIECE_BYTES: usize = 1 << 20;

/// An encoded message, built from its last field outwards.
pub(super) struct Zeros {
    head: Vec<u8>,
    /// A multiple of [`PIECE_BYTES`].
    n_zeros: usize,
}

impl Zeros {
    pub(super) fn new(n_zeros: usize) -> Self {
        Self {
            head: Vec::new(),
            n_zeros,
        }
    }

    /// A `Value` with a vector of so many bytes.
    pub(super) fn vector_value(n_bytes: usize) -> Self {
        Self::new(n_bytes).within(1).within(VECTOR_VALUE)
    }

    /// The message that has this as its field `number`.
    pub(super) fn within(self, number: u32) -> Self {
        let mut prefix = Vec::new();
        encode_key(number, WireType::LengthDelimited, &mut prefix);
        encode_varint((self.head.len() + self.n_zeros) as u64, &mut prefix);
        self.after(&prefix)
    }

    /// The same message, with these encoded fields before its own.
    pub(super) fn after(self, fields: &[u8]) -> Self {
        Self {
            head: [fields, &self.head].concat(),
            ..self
        }
    }

    fn frame(&self) -> Vec<u8> {
        let zeros = gzip(&vec![0; PIECE_BYTES]).repeat(self.n_zeros / PIECE_BYTES);
        let message = [gzip(&self.head), zeros].concat();
        [&[1][..], &(message.len() as u32).to_be_bytes(), &message].concat()
    }
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(bytes).expect("compressed");
    encoder.finish().expect("compressed")
}

/// Calls a method with the key in an HTTP header line, and returns the code and the message of its status.
#[tokio::main(flavor = "current_thread")]
pub(super) async fn call(
    address: &str,
    method: &str,
    header: &str,
    message: &Zeros,
) -> (u8, String) {
    elacsym_engine::store::cloud::provide_tls();
    let client = reqwest::Client::builder()
        .no_proxy()
        .http2_prior_knowledge();
    let (name, value) = header.trim_end().split_once(": ").expect("a header");
    let request = (client.build().expect("a client"))
        .post(format!("http://{address}/elacsym.v1.{method}"))
        .header("content-type", "application/grpc")
        .header("grpc-encoding", "gzip")
        .header(name, value)
        .body(message.frame());
    let response = request.send().await.expect("a response");
    // A failure has its status among the headers.
    let field = |name| Some(response.headers().get(name)?.as_bytes());
    let text = percent_encoding::percent_decode(field("grpc-message").unwrap_or_default());
    let code = field("grpc-status").and_then(|code| str::from_utf8(code).ok()?.parse().ok());
    (code.unwrap_or(0), text.decode_utf8_lossy().into_owned())
}
