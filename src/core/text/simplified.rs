//! The simplified forms of Chinese characters: the table of OpenCC, from the `hanconv` crate.
//!
//! The table decides what is indexed, so the crate's version is exact, and a test holds its checksum.

use std::sync::LazyLock;

use hanconv::RawDictionary;

/// Traditional characters, ascending, each with its most common simplified form.
static SIMPLIFIED_FORMS: LazyLock<Vec<(char, char)>> = LazyLock::new(|| {
    let pairs = RawDictionary::TSCharacters.iter();
    let mut forms: Vec<(char, char)> = pairs
        .filter_map(|(traditional, simple)| traditional.parse().ok().zip(simple.parse().ok()))
        .collect();
    forms.sort_unstable();
    forms
});

pub(super) fn simplified(character: char) -> char {
    let position = SIMPLIFIED_FORMS.binary_search_by_key(&character, |(known, _)| *known);
    position.map_or(character, |position| SIMPLIFIED_FORMS[position].1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_is_the_one_that_stored_indexes_were_built_with() {
        let pairs = SIMPLIFIED_FORMS.iter().flat_map(|(a, b)| [a, b]);
        assert_eq!(
            crc32c::crc32c(String::from_iter(pairs).as_bytes()),
            0xeeb2_899e
        );
    }
}
