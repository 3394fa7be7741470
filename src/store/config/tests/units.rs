use std::ffi::OsString;

use super::super::{Settings, from_options, resolve};
use super::{assert_refused, from_environment, from_file, from_flag, key_names};

#[test]
fn every_duration_and_size_setting_accepts_a_number_or_a_value_with_a_unit() {
    for (name, field) in key_names() {
        let (text, bare_number) = match &field {
            field if field.ends_with("_ms") => ("7w", "4233600000"),
            field if field.ends_with("_secs") => ("7m", "420"),
            field if field == "server.max_body_bytes" => ("7MiB", "7340032"),
            field if field.contains("bytes") => ("3GiB", "3221225472"),
            field => {
                assert_eq!(name, *field);
                continue;
            }
        };
        let expected = from_flag(&field, bare_number).expect(&field);
        assert_ne!(expected, Settings::default(), "{field}");
        assert_eq!(from_flag(&field, text).expect(&field), expected);
        assert_eq!(from_flag(&name, text).expect(&name), expected);
        if name == field {
            assert_eq!(name, "compaction.bytes_per_second");
        } else {
            assert_refused(from_flag(&name, bare_number), &["with a unit"]);
        }
    }
}

#[test]
fn config_file_environment_and_flags_accept_durations_and_sizes() {
    let pairs = [("background.sweep", "2h"), ("cache.memory", "512MiB")];
    let flags = pairs.map(|(name, value)| (name.to_owned(), value.to_owned()));
    for result in [
        from_file("[background]\nsweep = \"2h\"\n[cache]\nmemory = \"512MiB\""),
        from_file("[background]\nsweep_ms = \"2h\"\n[cache]\nmemory_bytes = \"512MiB\""),
        from_environment(&[
            ("ELACSYM_BACKGROUND__SWEEP", "2h"),
            ("ELACSYM_CACHE__MEMORY", "512MiB"),
        ]),
        resolve(None, [], &flags),
        from_options(pairs),
    ] {
        let settings = result.expect("valid");
        assert_eq!(settings.background.sweep_ms, 7_200_000);
        assert_eq!(settings.cache.memory_bytes, Some(512 << 20));
    }
}

#[test]
fn duration_settings_with_units_are_parsed_without_rounding() {
    for (text, ms) in [
        ("0s", 0),
        ("500ms", 500),
        ("1.05s", 1_050),
        (" 15 min ", 900_000),
        ("1h30m", 5_400_000),
        ("1h 30m", 5_400_000),
        ("1.5d", 129_600_000),
        ("2w", 1_209_600_000),
    ] {
        let settings = from_flag("background.sweep", text).expect(text);
        assert_eq!(settings.background.sweep_ms, ms, "{text}");
    }
}

#[test]
fn size_settings_with_units_are_parsed_to_exact_bytes() {
    for (text, bytes) in [
        ("0B", 0),
        ("2kB", 2_000),
        ("2KiB", 2_048),
        ("512MB", 512_000_000),
        ("512 MiB", 512 << 20),
        ("1.5GiB", 3 << 29),
        ("4.35GB", 4_350_000_000),
        ("18446744073709551615B", u64::MAX),
    ] {
        let settings = from_flag("cache.result_size", text).expect(text);
        assert_eq!(settings.cache.result_bytes, bytes, "{text}");
    }
}

#[test]
fn bare_number_is_refused_if_the_setting_name_has_no_unit() {
    assert_refused(
        from_file("[background]\nsweep = 24"),
        &[
            "`background.sweep`",
            "line 2",
            "expected a duration with a unit",
            "number `24`",
        ],
    );
    assert_refused(
        from_environment(&[("ELACSYM_CACHE__MEMORY", "512")]),
        &[
            "`ELACSYM_CACHE__MEMORY`",
            "expected a size with a unit",
            "`512`",
        ],
    );
}

#[test]
fn ambiguous_inexact_negative_and_overflowing_durations_are_refused() {
    for name in ["background.sweep", "background.sweep_ms"] {
        for text in [
            "",
            "h",
            "5M",
            "1 5s",
            "1h30",
            "1,5h",
            "-5s",
            "1500us",
            "0.5ms",
            "512MiB",
            "18446744073709552s",
            "18446744073709551615s 1000ms",
        ] {
            let (key, value) = (format!("`{name}`"), format!("found text `{text}`"));
            assert_refused(
                from_flag(name, text),
                &[&key, "whole number of milliseconds", &value],
            );
        }
    }
    assert_refused(
        from_flag("backup.interval", "1500ms"),
        &["`backup.interval`", "whole number of seconds", "`1500ms`"],
    );
}

#[test]
fn ambiguous_inexact_negative_and_overflowing_sizes_are_refused() {
    for name in ["cache.result_size", "cache.result_bytes"] {
        for text in [
            "",
            "MiB",
            "512m",
            "512M",
            "512Mb",
            "512mb",
            "-1MiB",
            "0.5B",
            "0.1KiB",
            ".5GiB",
            "1.2.3GB",
            "1GiB 1MiB",
            "24h",
            "16777216TiB",
            "18446744073709551616B",
        ] {
            let (key, value) = (format!("`{name}`"), format!("found text `{text}`"));
            assert_refused(
                from_flag(name, text),
                &[&key, "whole number of bytes", &value],
            );
        }
    }
}

#[test]
fn setting_given_with_and_without_its_unit_suffix_in_one_source_is_refused() {
    assert_refused(
        from_file("[flush]\nage = \"1s\"\nage_ms = 1000"),
        &[
            "`flush.age`",
            "line 2",
            "`flush.age_ms`",
            "line 3",
            "found both",
        ],
    );
    assert_refused(
        from_environment(&[("ELACSYM_FLUSH__AGE", "1s"), ("ELACSYM_FLUSH__AGE_MS", "5")]),
        &[
            "`ELACSYM_FLUSH__AGE`",
            "`ELACSYM_FLUSH__AGE_MS`",
            "found both",
        ],
    );
    let pairs = [("flush.bytes", "5"), ("flush.size", "1MiB")];
    let flags = pairs.map(|(name, value)| (name.to_owned(), value.to_owned()));
    for result in [resolve(None, [], &flags), from_options(pairs)] {
        assert_refused(result, &["`flush.size`", "`flush.bytes`", "found both"]);
    }
}

#[test]
fn flag_and_environment_precedence_holds_across_aliases_of_a_setting() {
    let file = "[flush]\nage = \"1s\"\nbytes = 1\n[gc]\ninterval = \"1s\"";
    let environment = [
        ("ELACSYM_FLUSH__AGE_MS", "2"),
        ("ELACSYM_FLUSH__SIZE", "2KiB"),
        ("ELACSYM_GC__INTERVAL_MS", "2"),
    ]
    .map(|(name, value)| (OsString::from(name), OsString::from(value)));
    let flags = [("gc.interval".to_owned(), "3s".to_owned())];
    let settings = resolve(Some(("node.toml", file)), environment, &flags).expect("valid");
    assert_eq!(settings.flush.age_ms, Some(2));
    assert_eq!(settings.flush.bytes, Some(2_048));
    assert_eq!(settings.gc.interval_ms, 3_000);
}

#[test]
fn misspelt_setting_without_a_unit_suffix_gets_a_suggestion_without_one() {
    assert_refused(from_flag("cache.memroy", "1GiB"), &["`cache.memory`"]);
}

#[test]
fn value_out_of_range_is_refused_under_the_name_that_the_manual_gives() {
    let mut n_refusals = 0;
    for (_, field) in key_names().iter().filter(|(name, field)| name != field) {
        for value in ["0", "1", "1000000000000000"] {
            let Err(error) = from_flag(field, value) else {
                continue;
            };
            n_refusals += 1;
            let old_name = format!("`{field}`");
            assert!(!error.chain().contains(&old_name), "{error}");
        }
    }
    assert!(n_refusals >= 15, "{n_refusals}");
}
