//! The letters that a PDF draws in another way than people type them.

const LIGATURES: [(char, &str); 5] = [
    ('\u{fb00}', "ff"),
    ('\u{fb01}', "fi"),
    ('\u{fb02}', "fl"),
    ('\u{fb03}', "ffi"),
    ('\u{fb04}', "ffl"),
];
/// An accent, the letters that take it, and the same with it.
const ACCENTS: [(char, &str, &str); 5] = [
    ('¨', "aeıouAEIOU", "äëïöüÄËÏÖÜ"),
    ('´', "aeıouyAEIOUYcnsz", "áéíóúýÁÉÍÓÚÝćńśź"),
    ('ˆ', "aeıouAEIOU", "âêîôûÂÊÎÔÛ"),
    ('˜', "anoANO", "ãñõÃÑÕ"),
    ('ˇ', "cenrszCENRSZ", "čěňřšžČĚŇŘŠŽ"),
];

/// Spells out ligatures. With `is_tex`, also puts accents on the letters after them, where its older fonts draw the two apart.
/// Others type `´` for an apostrophe.
pub(super) fn as_typed(text: &str, is_tex: bool) -> String {
    let mut typed = String::with_capacity(text.len());
    for letter in text.chars() {
        let previous = typed.chars().next_back().filter(|_| is_tex);
        if let Some((_, letters)) = LIGATURES.iter().find(|(ligature, _)| *ligature == letter) {
            typed.push_str(letters);
        } else if let Some(accented) = previous.and_then(|previous| combine(previous, letter)) {
            typed.pop();
            // The accent after an f is drawn so far to the right that a space is seen.
            if previous == Some('¨') && typed.ends_with("f ") {
                typed.pop();
            }
            typed.push(accented);
        } else {
            typed.push(letter);
        }
    }
    typed
}

fn combine(first: char, second: char) -> Option<char> {
    match (first, second) {
        ('c', '¸') => Some('ç'),
        ('C', '¸') => Some('Ç'),
        _ => {
            let (_, plain, accented) = ACCENTS.iter().find(|(accent, ..)| *accent == first)?;
            accented
                .chars()
                .nth(plain.chars().position(|letter| letter == second)?)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::as_typed;

    #[test]
    fn accents_join_their_letters_only_in_files_of_tex() {
        let drawn = "Einf ¨uhrung ¨uber m´ecanique, garc¸on, ´ındice ´ \u{fb01}n ˜/x";
        assert_eq!(
            as_typed(drawn, true),
            "Einführung über mécanique, garçon, índice ´ fin ˜/x"
        );
        assert_eq!(as_typed("l´eau, it´s", false), "l´eau, it´s");
    }
}
