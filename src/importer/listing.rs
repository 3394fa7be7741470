//! Picks the data among the files of a published data set, and reads the columns that their paths hold. Pure.

use std::collections::BTreeMap;
use std::path::Path;

use elacsym_api::files::schema_file::SCHEMA_SUFFIX;
use elacsym_api::import::format_of_path;
use elacsym_documents::Sheet;
use serde_json::Value;

/// Files that describe a data set, as Hugging Face and Kaggle name them.
const DESCRIPTIONS: [&str; 7] = [
    "dataset_info.json",
    "dataset_infos.json",
    "dataset_dict.json",
    "dataset-metadata.json",
    "state.json",
    "readme.txt",
    "license.txt",
];
/// The beginnings of the names of files that describe a program, and look like tables.
const PROJECT_FILES: [&str; 12] = [
    "biome.json",
    "cmakelists.txt",
    "composer.json",
    "deno.json",
    "jsconfig.",
    "manifest.json",
    "package-lock.json",
    "package.json",
    "renovate.json",
    "requirements.txt",
    "robots.txt",
    "tsconfig.",
];
const BINARY_FORMATS: [&str; 4] = ["parquet", "arrow", "npy", "fvecs"];
/// The value that Hive and its successors write for null.
const NULL_PARTITION: &str = "__HIVE_DEFAULT_PARTITION__";

/// The files of a folder that are loaded, and those of a known format that are not.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Selection {
    pub(super) data: Vec<String>,
    pub(super) skipped: Vec<String>,
}

/// Whether a file or a folder holds a program's own records, by its name.
fn is_hidden(name: &str) -> bool {
    name.starts_with('.')
        || (name.starts_with('_')
            && !name.contains('=')
            && format_of_path(Path::new(name)).is_none())
}

/// Whether a file only describes the data beside it.
pub(super) fn is_description(name: &str) -> bool {
    name.ends_with(SCHEMA_SUFFIX)
        || DESCRIPTIONS.contains(&name.to_lowercase().as_str())
        || (name.starts_with("cache-") && name.ends_with(".arrow"))
}

/// Whether a file describes a program, by its name.
pub(super) fn is_project_file(name: &str) -> bool {
    let name = name.to_lowercase();
    PROJECT_FILES.iter().any(|start| name.starts_with(start))
}

/// Selects among the paths below a folder, which are joined by `/`. Subfolders count if they are partitions, or if the folder has no
/// data of its own. Beside binary files, JSON and plain text describe them. Beside any other table, a spreadsheet is a copy or a description.
pub(super) fn select(mut paths: Vec<String>) -> Selection {
    let format = |path: &str| format_of_path(Path::new(path)).map(|(format, _)| format);
    let name = |path: &'_ str| path.rsplit('/').next().unwrap_or_default().to_owned();
    // Excel marks an open workbook by a file beside it.
    let is_sheet = |path: &str| Sheet::is_file(Path::new(path)) && !name(path).starts_with("~$");
    paths.retain(|path| {
        (format(path).is_some() || is_sheet(path))
            && !path.split('/').any(is_hidden)
            && !is_description(&name(path))
    });
    paths.sort_by_cached_key(|path| natural_key(path));
    let has_binary = paths
        .iter()
        .any(|path| format(path).is_some_and(|format| BINARY_FORMATS.contains(&format)));
    let has_other_than_text = paths
        .iter()
        .any(|path| !path.ends_with(".txt") && !is_sheet(path));
    let has_other_than_sheets = paths.iter().any(|path| !is_sheet(path));
    let is_aside = |path: &String| {
        (has_binary && path.ends_with(".json"))
            || (has_other_than_text && path.ends_with(".txt"))
            || (has_other_than_sheets && is_sheet(path))
    };
    let (mut skipped, paths): (Vec<String>, Vec<String>) = paths.into_iter().partition(is_aside);
    let has_own_data = paths.iter().any(|path| !path.contains('/'));
    let is_in_partitions =
        |path: &String| path.rsplit('/').skip(1).all(|folder| folder.contains('='));
    let (data, in_subfolders): (Vec<String>, Vec<String>) = paths
        .into_iter()
        .partition(|path| !has_own_data || is_in_partitions(path));
    skipped.extend(in_subfolders);
    Selection { data, skipped }
}

/// A key by which `part-2` comes before `part-10`.
pub(super) fn natural_key(path: &str) -> Vec<(usize, Vec<u8>)> {
    let runs = path
        .as_bytes()
        .chunk_by(|a, b| a.is_ascii_digit() == b.is_ascii_digit());
    let key = |run: &[u8]| {
        (
            if run[0].is_ascii_digit() {
                run.len()
            } else {
                usize::MAX
            },
            run.to_vec(),
        )
    };
    runs.map(key).collect()
}

/// For each path, the columns that its folders such as `lang=en` give to its rows. A column has integers if all its values are.
pub(super) fn partition_values(paths: &[&str]) -> Vec<Vec<(String, Value)>> {
    let decode = |text: &str| {
        percent_encoding::percent_decode_str(text)
            .decode_utf8_lossy()
            .into_owned()
    };
    let partitions = |path: &&str| -> Vec<(String, String)> {
        let folders = path
            .rsplit('/')
            .skip(1)
            .filter_map(|folder| folder.split_once('='));
        let folders = folders.filter(|(name, value)| !name.is_empty() && *value != NULL_PARTITION);
        folders
            .map(|(name, value)| (decode(name), decode(value)))
            .collect()
    };
    let partitions: Vec<Vec<(String, String)>> = paths.iter().map(partitions).collect();
    let integer = |text: &str| {
        text.parse::<i64>()
            .ok()
            .filter(|number| number.to_string() == text)
    };
    let mut has_integers: BTreeMap<&str, bool> = BTreeMap::new();
    for (name, value) in partitions.iter().flatten() {
        *has_integers.entry(name).or_insert(true) &= integer(value).is_some();
    }
    let typed = |(name, value): &(String, String)| {
        let number = integer(value).filter(|_| has_integers[name.as_str()]);
        (
            name.clone(),
            number.map_or_else(|| value.as_str().into(), Value::from),
        )
    };
    partitions
        .iter()
        .map(|columns| columns.iter().map(typed).collect())
        .collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn data(paths: &str) -> String {
        select(paths.split(' ').map(str::to_owned).collect())
            .data
            .join(" ")
    }

    #[test]
    fn folder_yields_its_shards_in_order_and_no_descriptions() {
        for (paths, expected) in [
            (
                "p-10.csv p-2.csv notes.txt a.csv.schema.json .p.csv",
                "p-2.csv p-10.csv",
            ),
            ("a.txt b.txt README.txt", "a.txt b.txt"),
            ("a.xlsx ~$a.xlsx b.ods", "a.xlsx b.ods"),
            ("a.xlsx a.csv", "a.csv"),
            ("a.json old/a.json y=1/b.json", "a.json y=1/b.json"),
            (
                "README.md info.json data/train-0.parquet _temporary/0.parquet",
                "data/train-0.parquet",
            ),
            (
                "dataset_dict.json t/state.json t/data-0.arrow t/cache-1f.arrow",
                "t/data-0.arrow",
            ),
        ] {
            assert_eq!(data(paths), expected);
        }
    }

    #[test]
    fn partition_has_integers_only_if_all_its_values_are_integers() {
        let paths = [
            "zip=00501/y=2024/a=b.parquet",
            "zip=10001/y=-1/c=x%2Fy/0.parquet",
            "y=__HIVE_DEFAULT_PARTITION__/0.parquet",
        ];
        let values = partition_values(&paths).into_iter().map(Value::from_iter);
        assert_eq!(
            Value::from_iter(values),
            json!([{"zip": "00501", "y": 2024}, {"zip": "10001", "y": -1, "c": "x/y"}, {}])
        );
    }
}
