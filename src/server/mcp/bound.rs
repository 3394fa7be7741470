//! The bound on the size of a result, which goes into a model's context. Whatever is left out is said. Pure.

use serde_json::Value as Json;

use crate::error::{Code, Error, ErrorKind, Result};

/// About 10,000 tokens.
const RESULT_BYTES_MAX: usize = 40_000;
/// Texts are never cut below this, so ids, names and cursors stay whole.
const TEXT_CHARS_MIN: usize = 200;
/// The elements of a list within a document.
const ELEMENTS_MAX: usize = 50;

/// Cuts texts to `text_chars`, and further if the result is too large. Then drops items from the end of its field `list`.
///
/// Errors: `TooLarge` if not even one item fits.
pub(super) fn fit(result: &Json, list: &str, mut text_chars: usize) -> Result<Json> {
    let items = result[list].as_array().map_or(&[][..], Vec::as_slice);
    let mut n_items = items.len();
    loop {
        let other_fields = result
            .as_object()
            .into_iter()
            .flatten()
            .filter(|(name, _)| *name != list);
        let mut shortened: Json = other_fields
            .map(|(name, value)| (name, shorten(value, text_chars)))
            .collect();
        if result.get(list).is_some() {
            shortened[list] = items[..n_items]
                .iter()
                .map(|item| shorten(item, text_chars))
                .collect();
        }
        if n_items < items.len() {
            shortened["omitted"] = format!(
                "only the first {n_items} of {} {list} fit in a result",
                items.len()
            )
            .into();
        }
        let n_bytes = shortened.to_string().len();
        if n_bytes <= RESULT_BYTES_MAX {
            return Ok(shortened);
        } else if text_chars > TEXT_CHARS_MIN {
            text_chars = TEXT_CHARS_MIN.max(text_chars / 2);
        } else if n_items > 1 {
            n_items = (n_items * RESULT_BYTES_MAX / n_bytes).max(1);
        } else {
            let message = format!(
                "the result is too large: expected at most {RESULT_BYTES_MAX} bytes, found {n_bytes}; name fewer `attributes` or `facets`"
            );
            return Err(Error::new(ErrorKind::TooLarge, Code::TooLarge, message));
        }
    }
}

fn shorten(value: &Json, text_chars: usize) -> Json {
    match value {
        Json::String(text) => match text.char_indices().nth(text_chars) {
            Some((end, _)) => format!(
                "{}… [cut after {text_chars} of {} characters]",
                &text[..end],
                text.chars().count()
            )
            .into(),
            None => value.clone(),
        },
        Json::Array(items) => {
            let remark = (items.len() > ELEMENTS_MAX).then(|| {
                format!("… [cut after {ELEMENTS_MAX} of {} elements]", items.len()).into()
            });
            items
                .iter()
                .take(ELEMENTS_MAX)
                .map(|item| shorten(item, text_chars))
                .chain(remark)
                .collect()
        }
        Json::Object(entries) => entries
            .iter()
            .map(|(name, value)| (name, shorten(value, text_chars)))
            .collect(),
        Json::Null | Json::Bool(_) | Json::Number(_) => value.clone(),
    }
}

/// Removes the first `n_chars` of every text that is longer, and that a result may have cut.
pub(super) fn skip_text(value: &mut Json, n_chars: usize) {
    match value {
        Json::String(text) if text.chars().nth(TEXT_CHARS_MIN).is_some() => {
            *text = text.chars().skip(n_chars).collect()
        }
        Json::Array(items) => items.iter_mut().for_each(|item| skip_text(item, n_chars)),
        Json::Object(entries) => entries
            .values_mut()
            .for_each(|value| skip_text(value, n_chars)),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn oversized_tool_result_loses_text_first_then_items_and_says_so() {
        let result = |n_items| json!({"total": 7, "documents": vec![json!({"text": "é".repeat(5_000)}); n_items]});
        assert_eq!(
            fit(&result(1), "documents", 5_000).expect("fits"),
            result(1)
        );
        for (n_items, loses_items) in [(10, false), (1_000, true)] {
            let fitted = fit(&result(n_items), "documents", 5_000).expect("fits");
            assert!(fitted.to_string().len() <= RESULT_BYTES_MAX);
            assert!(
                fitted["documents"][0]["text"]
                    .to_string()
                    .contains("of 5000 characters]")
            );
            assert_eq!(fitted["documents"].get(n_items - 1).is_none(), loses_items);
            assert_eq!(
                (fitted.get("omitted").is_some(), &fitted["total"]),
                (loses_items, &json!(7))
            );
        }
        let wide_document: Json = (0..1_000)
            .map(|n| (n.to_string(), "x".repeat(100)))
            .collect();
        assert!(fit(&json!({"documents": [wide_document]}), "documents", 500).is_err());
    }
}
