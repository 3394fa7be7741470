//! The computation of a local model: tokens, the ONNX graph, and pooling. All of it blocks.

use std::fmt;
use std::sync::Arc;

use rten::{ModelOptions, NodeId, RunOptions, ThreadPool};
use rten_tensor::prelude::{AsView, Layout as _};
use rten_tensor::{NdTensor, Tensor};
use tokenizers::Encoding;

use super::layout::Layout;
use super::vocabulary::Vocabulary;
use crate::config::PoolingMode;
use crate::models::input::{TokenLimit, UnreadTexts};

/// Outputs by their usual names, the most finished first.
const OUTPUTS: [&str; 4] = [
    "sentence_embedding",
    "logits",
    "token_embeddings",
    "last_hidden_state",
];
/// Room for the special tokens of a pair, and for some text.
const MAX_TOKENS_MIN: usize = 8;

thread_local! {
    /// The runtime computes only on a pool of its own. This one inherits the priority of the thread that waits for it.
    static SINGLE_THREAD: Arc<ThreadPool> = Arc::new(ThreadPool::with_num_threads(1));
}

/// An input of the graph, with a number for each token.
#[derive(Debug, Clone, Copy)]
enum Input {
    Ids,
    AttentionMask,
    TypeIds,
    Positions,
}

/// A tokenizer and its graph.
pub(super) struct Network {
    pub(super) limit: TokenLimit,
    vocabulary: Vocabulary,
    graph: rten::Model,
    inputs: Vec<(NodeId, Input)>,
    output: NodeId,
    pooling: PoolingMode,
    is_normalized: bool,
    /// Whether the graph leaves a vector for each token.
    pub(super) needs_pooling: bool,
}

impl fmt::Debug for Network {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Network").finish_non_exhaustive()
    }
}

impl Network {
    /// Loads a model that makes vectors of `dims` dimensions, or scores if that is 0. Errors: a description of the problem.
    pub(super) fn load(layout: &Layout, dims: u32) -> Result<Self, String> {
        let graph = ModelOptions::with_all_ops()
            .prepack_weights(true)
            .load_file(&layout.graph)
            .map_err(|error| format!("cannot read its ONNX file: {error}"))?;
        let named_output = |name| {
            graph
                .find_node(name)
                .filter(|id| graph.output_ids().contains(id))
        };
        let output = OUTPUTS.into_iter().find_map(named_output);
        let tokenizer = std::fs::read_to_string(&layout.tokenizer);
        let limit = TokenLimit {
            max_tokens: layout.max_tokens.max(MAX_TOKENS_MIN),
            is_lowercase: layout.is_lowercase,
            tokenizer: tokenizer
                .map_err(|error| format!("cannot read `tokenizer.json`: {error}"))?
                .into(),
        };
        let mut network = Self {
            vocabulary: Vocabulary::truncating(&limit)?,
            limit,
            inputs: inputs_of(&graph)?,
            output: (output.or(graph.output_ids().first().copied()))
                .ok_or("its graph has no output")?,
            pooling: layout.pooling,
            is_normalized: layout.is_normalized,
            needs_pooling: false,
            graph,
        };
        let sample = network.run(&network.vocabulary.tokenize("a", None)?)?;
        network.needs_pooling = matches!(sample.shape(), [_, _, _]);
        match (sample.shape(), dims as usize, &layout.extra_module) {
            ([1, 1], 0, _) => Ok(network),
            (shape, 0, _) => Err(format!(
                "expected one score for a pair of texts, found an output of shape {shape:?}: an embedding model needs `dims`"
            )),
            ([1, _, _], _, Some(module)) => Err(format!(
                "its ONNX file lacks the module `{module}`: export it with the output `sentence_embedding`"
            )),
            ([1, width] | [1, _, width], dims, _) if *width == dims => Ok(network),
            (shape, dims, _) => Err(format!(
                "expected vectors of {dims} dimensions, found an output of shape {shape:?}: check `dims`"
            )),
        }
    }

    /// Returns the first `dims` dimensions of a text's vector, the number of its tokens, and its count if it was not read whole.
    pub(super) fn embed(
        &self,
        text: &str,
        dims: usize,
    ) -> Result<(Vec<f32>, usize, UnreadTexts), String> {
        let tokens = self.vocabulary.tokenize(text, None)?;
        let output = self.run(&tokens)?;
        let width = output.shape().last().copied().unwrap_or(0).max(1);
        let mut vector = pool(&output.to_vec(), width, self.pooling);
        vector.truncate(dims);
        let norm = vector.iter().map(|x| x * x).sum::<f32>().sqrt();
        if !norm.is_finite() || vector.len() != dims {
            return Err(format!("expected a vector of {dims} finite numbers"));
        }
        if self.is_normalized && norm > 0.0 {
            vector.iter_mut().for_each(|x| *x /= norm);
        }
        Ok((vector, tokens.len(), self.vocabulary.check(text, &tokens)))
    }

    /// Returns the relevance of a document. The sigmoid keeps it above the 0 of rows without a text.
    pub(super) fn score(&self, query: &str, document: &str) -> Result<f64, String> {
        match self
            .run(&self.vocabulary.tokenize(query, Some(document))?)?
            .to_vec()[..]
        {
            [logit] if logit.is_finite() => Ok(1.0 / (1.0 + f64::from(-logit).exp())),
            _ => Err("expected one finite score".to_owned()),
        }
    }

    fn run(&self, tokens: &Encoding) -> Result<Tensor<f32>, String> {
        let signed = |numbers: &[u32]| numbers.iter().map(|number| number.cast_signed()).collect();
        let input = |(node, input): &(NodeId, Input)| {
            let numbers: Vec<i32> = match input {
                Input::Ids => signed(tokens.get_ids()),
                Input::AttentionMask => signed(tokens.get_attention_mask()),
                Input::TypeIds => signed(tokens.get_type_ids()),
                Input::Positions => (0..).take(tokens.len()).collect(),
            };
            (
                *node,
                NdTensor::from_data([1, numbers.len()], numbers).into(),
            )
        };
        let options = RunOptions::default().with_thread_pool(Some(SINGLE_THREAD.with(Arc::clone)));
        let inputs = self.inputs.iter().map(input).collect();
        let [output] =
            (self.graph.run_n(inputs, [self.output], Some(options))).map_err(|error| {
                format!(
                    "its graph failed on {} tokens, check `max_tokens`: {error}",
                    tokens.len()
                )
            })?;
        output
            .try_into()
            .map_err(|_| "expected an output of 32-bit floats".to_owned())
    }
}

fn inputs_of(graph: &rten::Model) -> Result<Vec<(NodeId, Input)>, String> {
    let input = |node: &NodeId| match graph.node_info(*node).and_then(|info| info.name()) {
        Some("input_ids") => Ok((*node, Input::Ids)),
        Some("attention_mask") => Ok((*node, Input::AttentionMask)),
        Some("token_type_ids") => Ok((*node, Input::TypeIds)),
        Some("position_ids") => Ok((*node, Input::Positions)),
        name => Err(format!(
            "expected the inputs of a text encoder, such as `input_ids`, found `{}`",
            name.unwrap_or_default()
        )),
    };
    graph.input_ids().iter().map(input).collect()
}

/// Makes one vector of the vectors of `width` dimensions in `numbers`.
fn pool(numbers: &[f32], width: usize, mode: PoolingMode) -> Vec<f32> {
    let mut vectors = numbers.chunks_exact(width);
    let share = 1.0 / vectors.len() as f32;
    match mode {
        PoolingMode::Cls => vectors.next().unwrap_or_default().to_vec(),
        PoolingMode::Last => vectors.next_back().unwrap_or_default().to_vec(),
        PoolingMode::Auto | PoolingMode::Mean => {
            vectors.fold(vec![0.0; width], |mut mean, vector| {
                mean.iter_mut()
                    .zip(vector)
                    .for_each(|(sum, x)| *sum += share * x);
                mean
            })
        }
    }
}
