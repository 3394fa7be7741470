//! Full-text search settings: analysis and BM25 parameters.

use std::hash::{Hash, Hasher};

use serde::{Deserialize, Serialize};

use super::{AttrId, NamespaceSchema};

/// Version of the analysis rules. Incremented whenever the same settings may yield different tokens; older indexes are rebuilt.
pub const ANALYSIS_RULES: u32 = 1;

/// The rule for splitting text into tokens.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Tokenizer {
    /// Splits on non-alphanumeric characters and drops emoji.
    WordV0,
    /// As `WordV0`, and each emoji is a token.
    WordV1,
    /// As `WordV1`, and each ideograph is a token.
    WordV2,
    /// Splits on Unicode word boundaries (UAX #29).
    WordV3,
    /// As `WordV3`.
    WordV4,
    /// As `WordV4`, and splits Hangul and Katakana words into bigrams. An Elacsym extension for languages that attach
    /// suffixes without a space.
    CjkBigram,
    /// Folds equivalent characters, then splits on Unicode word boundaries; scripts without spaces become unigrams and
    /// bigrams. An Elacsym extension.
    MultilingualV1,
    /// No splitting: each list element is a token.
    PreTokenizedArray,
    /// As `MultilingualV1`, but folds more characters, and indexes words as written beside their stems, the parts of identifiers and
    /// the endings of compounds. An Elacsym extension, and the default for new attributes.
    MultilingualV2,
}

impl Tokenizer {
    /// All variants.
    pub const ALL: [Self; 9] = [
        Self::WordV0,
        Self::WordV1,
        Self::WordV2,
        Self::WordV3,
        Self::WordV4,
        Self::CjkBigram,
        Self::MultilingualV1,
        Self::MultilingualV2,
        Self::PreTokenizedArray,
    ];

    /// The name the API uses.
    pub fn name(self) -> &'static str {
        match self {
            Self::WordV0 => "word_v0",
            Self::WordV1 => "word_v1",
            Self::WordV2 => "word_v2",
            Self::WordV3 => "word_v3",
            Self::WordV4 => "word_v4",
            Self::CjkBigram => "cjk_bigram",
            Self::MultilingualV1 => "multilingual_v1",
            Self::MultilingualV2 => "multilingual_v2",
            Self::PreTokenizedArray => "pre_tokenized_array",
        }
    }

    /// Whether it folds equivalent characters, and searches scripts without spaces by bigrams.
    pub fn is_multilingual(self) -> bool {
        matches!(self, Self::MultilingualV1 | Self::MultilingualV2)
    }
}

/// The language for stemming and stop words.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "they are what they are called")]
pub enum Language {
    Arabic,
    Danish,
    Dutch,
    English,
    Finnish,
    French,
    German,
    Greek,
    Hungarian,
    Italian,
    Norwegian,
    Portuguese,
    Romanian,
    Russian,
    Spanish,
    Swedish,
    Tamil,
    Turkish,
}

impl Language {
    /// All variants.
    pub const ALL: [Self; 18] = [
        Self::Arabic,
        Self::Danish,
        Self::Dutch,
        Self::English,
        Self::Finnish,
        Self::French,
        Self::German,
        Self::Greek,
        Self::Hungarian,
        Self::Italian,
        Self::Norwegian,
        Self::Portuguese,
        Self::Romanian,
        Self::Russian,
        Self::Spanish,
        Self::Swedish,
        Self::Tamil,
        Self::Turkish,
    ];

    /// The name the API uses.
    pub fn name(self) -> &'static str {
        match self {
            Self::Arabic => "arabic",
            Self::Danish => "danish",
            Self::Dutch => "dutch",
            Self::English => "english",
            Self::Finnish => "finnish",
            Self::French => "french",
            Self::German => "german",
            Self::Greek => "greek",
            Self::Hungarian => "hungarian",
            Self::Italian => "italian",
            Self::Norwegian => "norwegian",
            Self::Portuguese => "portuguese",
            Self::Romanian => "romanian",
            Self::Russian => "russian",
            Self::Spanish => "spanish",
            Self::Swedish => "swedish",
            Self::Tamil => "tamil",
            Self::Turkish => "turkish",
        }
    }

    /// Whether its stop words need a newer format level. An older server would keep them, under the same analysis.
    pub(super) fn has_later_stopwords(self) -> bool {
        matches!(
            self,
            Self::Arabic | Self::Greek | Self::Romanian | Self::Tamil | Self::Turkish
        )
    }
}

/// Analyzer settings. An index serves only searches with identical settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Analysis {
    /// The tokenizer.
    pub tokenizer: Tokenizer,
    /// The language for stemming and stop words.
    pub language: Language,
    /// Whether tokens are stemmed.
    pub stemming: bool,
    /// Whether stop words are removed; the other tokens keep their positions.
    pub remove_stopwords: bool,
    /// Whether letters keep their case.
    pub case_sensitive: bool,
    /// Whether diacritics are removed, as the last step.
    pub ascii_folding: bool,
    /// Maximum token length in characters; longer tokens are dropped.
    pub max_token_length: u8,
}

impl Default for Analysis {
    fn default() -> Self {
        Self {
            tokenizer: Tokenizer::MultilingualV1,
            language: Language::English,
            stemming: false,
            remove_stopwords: false,
            case_sensitive: false,
            ascii_folding: false,
            max_token_length: 39,
        }
    }
}

impl Analysis {
    /// Whether an index has both the words as they are written and their stems.
    pub fn has_both_forms(&self) -> bool {
        self.stemming && self.tokenizer == Tokenizer::MultilingualV2
    }

    /// The analysis that yields the least changed words which an index has.
    #[must_use]
    pub fn as_written(&self) -> Self {
        Self {
            stemming: self.stemming && !self.has_both_forms(),
            ..*self
        }
    }
}

/// A finite number that is compared and hashed by its bits.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Factor(pub f64);

impl PartialEq for Factor {
    fn eq(&self, other: &Self) -> bool {
        self.0.to_bits() == other.0.to_bits()
    }
}

impl Eq for Factor {}

impl Hash for Factor {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.to_bits().hash(state);
    }
}

/// Full-text search settings of an attribute.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FullText {
    /// The analyzer settings.
    pub analysis: Analysis,
    /// BM25 term frequency saturation; above 0.
    pub k1: Factor,
    /// BM25 length normalisation, 0 to 1.
    pub b: Factor,
    /// BM25 query term frequency saturation; above 0.
    pub k3: Factor,
}

impl Default for FullText {
    fn default() -> Self {
        Self {
            analysis: Analysis::default(),
            k1: Factor(1.2),
            b: Factor(0.75),
            k3: Factor(8.0),
        }
    }
}

impl FullText {
    /// The settings of a new attribute, which gets the newest tokenizer.
    pub fn of_new_attribute() -> Self {
        let mut settings = Self::default();
        settings.analysis.tokenizer = Tokenizer::MultilingualV2;
        settings
    }

    /// Validates the combination of options. Errors: a description of the problem.
    pub fn check(&self) -> Result<(), String> {
        let Analysis {
            tokenizer,
            language,
            stemming,
            remove_stopwords,
            case_sensitive,
            max_token_length,
            ..
        } = self.analysis;
        let plain_analysis = Analysis {
            tokenizer,
            language,
            ..Analysis::default()
        };
        let problem = if tokenizer == Tokenizer::PreTokenizedArray
            && self.analysis != plain_analysis
        {
            "`pre_tokenized_array` takes tokens as they are: it cannot be combined with other analysis options"
        } else if case_sensitive && (stemming || remove_stopwords) {
            "`case_sensitive` is compatible with neither `stemming` nor `remove_stopwords`"
        } else if !(1..=254).contains(&max_token_length) {
            "`max_token_length`: expected 1 to 254"
        } else if ![self.k1.0, self.k3.0]
            .iter()
            .all(|k| k.is_finite() && *k > 0.0)
        {
            "`k1` and `k3`: expected numbers above 0"
        } else if !(0.0..=1.0).contains(&self.b.0) {
            "`b`: expected 0 to 1"
        } else {
            return Ok(());
        };
        Err(problem.to_owned())
    }
}

/// A partial update of full-text settings; omitted options are unchanged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FullTextChange {
    /// The tokenizer.
    pub tokenizer: Option<Tokenizer>,
    /// The language for stemming and stop words.
    pub language: Option<Language>,
    /// As in [`Analysis`].
    pub stemming: Option<bool>,
    /// As in [`Analysis`].
    pub remove_stopwords: Option<bool>,
    /// As in [`Analysis`].
    pub case_sensitive: Option<bool>,
    /// As in [`Analysis`].
    pub ascii_folding: Option<bool>,
    /// As in [`Analysis`].
    pub max_token_length: Option<u8>,
    /// As in [`FullText`].
    pub k1: Option<Factor>,
    /// As in [`FullText`].
    pub b: Option<Factor>,
    /// As in [`FullText`].
    pub k3: Option<Factor>,
}

impl FullTextChange {
    /// Applies the update to the current settings, or to the defaults.
    pub fn of(&self, current: Option<FullText>) -> FullText {
        let FullText {
            analysis,
            k1,
            b,
            k3,
        } = current.unwrap_or_default();
        FullText {
            analysis: Analysis {
                tokenizer: self.tokenizer.unwrap_or(analysis.tokenizer),
                language: self.language.unwrap_or(analysis.language),
                stemming: self.stemming.unwrap_or(analysis.stemming),
                remove_stopwords: self.remove_stopwords.unwrap_or(analysis.remove_stopwords),
                case_sensitive: self.case_sensitive.unwrap_or(analysis.case_sensitive),
                ascii_folding: self.ascii_folding.unwrap_or(analysis.ascii_folding),
                max_token_length: self.max_token_length.unwrap_or(analysis.max_token_length),
            },
            k1: self.k1.unwrap_or(k1),
            b: self.b.unwrap_or(b),
            k3: self.k3.unwrap_or(k3),
        }
    }
}

/// The text indexes in an index file.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TextIndexes {
    /// Attributes from this id on were added later, so no row has a value for them.
    pub before: AttrId,
    /// The [`ANALYSIS_RULES`] version at build time.
    pub rules: u32,
    /// The analysis of each indexed attribute, including those without values; ascending by attribute.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub by: Vec<(AttrId, Analysis)>,
}

impl TextIndexes {
    /// The text indexes that a schema requires.
    pub fn of(schema: &NamespaceSchema) -> Self {
        let text_attributes = schema.texts();
        let mut analyses: Vec<_> = text_attributes
            .map(|(attr, text)| (attr, text.analysis))
            .collect();
        analyses.sort_unstable();
        Self {
            before: AttrId(schema.next_attr_id),
            rules: ANALYSIS_RULES,
            by: analyses,
        }
    }

    /// Whether the indexes support searching `attr` with `analysis`.
    pub fn serve(&self, attr: AttrId, analysis: &Analysis) -> bool {
        let is_indexed = || self.by.contains(&(attr, *analysis));
        attr >= self.before || (self.rules == ANALYSIS_RULES && is_indexed())
    }
}
