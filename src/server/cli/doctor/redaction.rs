//! Removes from a message what tells whose store it is, or opens it. Pure.

use crate::config::Settings;

/// The texts to remove, longest first, each with its placeholder.
pub(super) struct Redaction(Vec<(String, &'static str)>);

impl Redaction {
    pub(super) fn new(settings: &Settings) -> Self {
        let storage = &settings.storage;
        let path = storage
            .url
            .split_once("://")
            .map_or(&*storage.url, |(_, path)| path);
        let path = path.trim_end_matches('/');
        let mut texts = vec![(path, "<bucket>")];
        if let Some((bucket, prefix)) = path.split_once('/') {
            texts.extend([(bucket, "<bucket>"), (prefix, "<prefix>")]);
        }
        texts.extend(storage.access_key_id.as_deref().map(|id| (id, "<key>")));
        texts.extend((storage.secret_access_key.as_ref()).map(|key| (key.expose(), "<key>")));
        let variables = settings.environment.iter().map(|(_, value)| value);
        for value in variables.chain(storage.endpoint.as_deref()) {
            match value.split_once("://") {
                Some((_, rest)) => {
                    let authority = rest.split('/').next().unwrap_or(rest);
                    let host = authority
                        .rsplit_once(':')
                        .map_or(authority, |(host, _)| host);
                    texts.extend([rest, authority, host].map(|text| (text, "<endpoint>")));
                }
                None if matches!(value, "true" | "false") => {}
                None => texts.push((value, "<setting>")),
            }
        }
        texts.retain(|(text, _)| !text.is_empty());
        texts.sort_by_key(|(text, _)| std::cmp::Reverse(text.len()));
        let owned = |(text, placeholder): (&str, _)| (text.to_owned(), placeholder);
        Self(texts.into_iter().map(owned).collect())
    }

    /// Replaces each text where it is a whole word, since a bucket may be named like a part of one.
    pub(super) fn apply(&self, message: &str) -> String {
        let (mut redacted, mut rest) = (String::new(), message);
        while let Some(character) = rest.chars().next() {
            let is_word_start = !redacted.ends_with(char::is_alphanumeric);
            let found = self
                .0
                .iter()
                .filter(|_| is_word_start)
                .find_map(|(text, placeholder)| {
                    let after = rest.strip_prefix(text.as_str())?;
                    (!after.starts_with(char::is_alphanumeric)).then_some((*placeholder, after))
                });
            let (kept, after) = found.unwrap_or_else(|| rest.split_at(character.len_utf8()));
            redacted.push_str(kept);
            rest = after;
        }
        redacted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redaction_removes_bucket_endpoint_and_keys_and_keeps_the_cause() {
        let mut settings = Settings::default();
        settings.storage.url = "s3://store/search/".to_owned();
        settings.storage.endpoint = Some("https://s3.acme.example:9000".to_owned());
        settings.storage.access_key_id = Some("AKIA1".to_owned());
        settings.environment = [("AWS_SESSION_TOKEN", "a/b+c=")].into_iter().collect();
        let message = "s3://store/search/x at https://s3.acme.example:9000: stores refuse search/x <Id>AKIA1</Id> a/b+c= in store.s3.acme.example";
        assert_eq!(
            Redaction::new(&settings).apply(message),
            "s3://<bucket>/x at https://<endpoint>: stores refuse <prefix>/x <Id><key></Id> <setting> in <bucket>.<endpoint>"
        );
    }
}
