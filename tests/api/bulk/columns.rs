//! Arrow and Parquet as pandas writes them: periods, an index in the metadata, gaps in vectors, and columns without values.

use std::collections::HashMap;
use std::sync::Arc;

use arrow_array::types::Float32Type;
use arrow_array::{ArrayRef, Float64Array, Int64Array, ListArray, RecordBatch, StringArray};
use arrow_ipc::writer::FileWriter;
use arrow_schema::{Field, Schema};
use parquet::arrow::ArrowWriter;
use parquet::file::metadata::KeyValue;
use parquet::file::properties::WriterProperties;
use serde_json::{Value, json};

use super::{load, rows};
use crate::app;

/// A column `name` as Parquet and as an Arrow file, with a batch for each row.
fn files(
    name: &str,
    column: ArrayRef,
    field_metadata: &[(&str, &str)],
    pandas: &Value,
) -> [Vec<u8>; 2] {
    let owned = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
    let field = Field::new(name, column.data_type().clone(), true);
    let field = field.with_metadata(field_metadata.iter().map(owned).collect::<HashMap<_, _>>());
    let metadata = HashMap::from([("pandas".to_owned(), pandas.to_string())]);
    let schema = Arc::new(Schema::new(vec![field]).with_metadata(metadata));
    let properties = WriterProperties::builder()
        .set_key_value_metadata(Some(vec![KeyValue::new(
            "pandas".to_owned(),
            pandas.to_string(),
        )]))
        .build();
    let mut parquet =
        ArrowWriter::try_new(Vec::new(), Arc::clone(&schema), Some(properties)).expect("a file");
    let mut arrow = FileWriter::try_new(Vec::new(), &schema).expect("a file");
    for row in 0..column.len() {
        let batch =
            RecordBatch::try_new(Arc::clone(&schema), vec![column.slice(row, 1)]).expect("a batch");
        parquet
            .write(&batch)
            .and_then(|()| parquet.flush())
            .expect("written");
        arrow.write(&batch).expect("written");
    }
    [
        parquet.into_inner().expect("whole"),
        arrow.into_inner().expect("whole"),
    ]
}

/// Loads both files, and expects the same rows or the same error. An `Err` has a part of the message.
async fn expect(files: [Vec<u8>; 2], parameters: &str, expected: Result<Value, &str>) {
    for file in files {
        let app = app(&[]).await;
        let (status, answer) = load(
            &app,
            &format!("?format=arrow&number_rows=true{parameters}"),
            &[],
            file,
        )
        .await;
        match &expected {
            Ok(expected_rows) => {
                assert_eq!(status, 200, "{answer}");
                assert_eq!(rows(&app).await, *expected_rows);
            }
            Err(part) => assert!(
                status == 400 && answer["error"].to_string().contains(part),
                "{part}: {answer}"
            ),
        }
    }
}

#[tokio::test]
async fn period_becomes_its_start_or_is_refused() {
    for (frequency, ordinal, start) in [
        ("M", 648, Ok("2024-01-01T00:00")),
        ("M", -1, Ok("1969-12-01T00:00")),
        ("Y-DEC", 54, Ok("2024-01-01T00:00")),
        ("A-JUN", 54, Ok("2023-07-01T00:00")),
        ("Q-MAR", 217, Ok("2023-07-01T00:00")),
        ("W-SUN", 2_819, Ok("2024-01-01T00:00")),
        ("W-WED", 2_818, Ok("2023-12-28T00:00")),
        ("B", 14_087, Ok("2024-01-01T00:00")),
        ("D", 19_723, Ok("2024-01-01T00:00")),
        ("15min", 28_401_135, Ok("2024-01-01T00:15")),
        ("C", 1, Err("to_timestamp")),
        ("M", i64::MAX, Err("out of range")),
    ] {
        let description = json!({"freq": frequency}).to_string();
        let metadata = [
            ("ARROW:extension:name", "pandas.period"),
            ("ARROW:extension:metadata", &description),
        ];
        let files = files(
            "p",
            Arc::new(Int64Array::from(vec![Some(ordinal), None])),
            &metadata,
            &json!({}),
        );
        let rows =
            start.map(|start| json!([{"id": 1, "p": format!("{start}:00.000000000Z")}, {"id": 2}]));
        expect(files, "", rows).await;
    }
}

#[tokio::test]
async fn named_range_index_is_a_column_if_it_fits_the_rows() {
    let numbered = json!([{"id": 1, "t": "a"}, {"id": 2, "t": "b"}]);
    for (name, [start, stop, step], rows) in [
        (
            json!("id"),
            [10, 13, 2],
            json!([{"id": 10, "t": "a"}, {"id": 12, "t": "b"}]),
        ),
        (
            json!("n"),
            [0, -2, -1],
            json!([{"id": 1, "n": 0, "t": "a"}, {"id": 2, "n": -1, "t": "b"}]),
        ),
        (json!("n"), [0, 3, 1], numbered.clone()),
        (json!("n"), [0, 2, 0], numbered.clone()),
        (json!("t"), [0, 2, 1], numbered.clone()),
        (Value::Null, [0, 2, 1], numbered),
    ] {
        let pandas = json!({"index_columns": [{"kind": "range", "name": name, "start": start, "stop": stop, "step": step}]});
        expect(
            files(
                "t",
                Arc::new(StringArray::from(vec!["a", "b"])),
                &[],
                &pandas,
            ),
            "",
            Ok(rows),
        )
        .await;
    }
}

#[tokio::test]
async fn gap_in_a_vector_is_refused_with_its_row_and_left_out_of_a_list() {
    let lists = |name: &str, gap: Option<f32>, dims: usize| {
        let mut list = vec![Some(0.5); dims];
        list[1] = gap;
        let column = ListArray::from_iter_primitive::<Float32Type, _, _>([Some(list)]);
        files(name, Arc::new(column), &[], &json!({}))
    };
    let declared = "&schema=%7B%22e%22:%22%5B3%5Df32%22%7D";
    for gap in [None, Some(f32::NAN)] {
        for (name, dims, parameters) in [
            ("vector", 4, ""),
            ("e", 4, "&vector=e"),
            ("e", 3, declared),
            ("e", 8, ""),
        ] {
            let message = "finite 32-bit floats, found NaN at position 1";
            expect(lists(name, gap, dims), parameters, Err(message)).await;
        }
    }
    expect(lists("vector", None, 4), "", Err("line 1")).await;
    expect(
        lists("e", None, 3),
        "",
        Ok(json!([{"id": 1, "e": [0.5, 0.5]}])),
    )
    .await;
}

#[tokio::test]
async fn floats_without_a_value_leave_the_type_to_later_rows() {
    for file in files(
        "note",
        Arc::new(Float64Array::from(vec![None, Some(f64::NAN)])),
        &[],
        &json!({}),
    ) {
        let app = app(&[]).await;
        assert_eq!(
            load(&app, "?format=arrow&number_rows=true", &[], file)
                .await
                .0,
            200
        );
        let (status, answer) = load(&app, "?format=csv", &[], "id,note\n3,late\n").await;
        assert_eq!(status, 200, "{answer}");
    }
    let late_float = files(
        "n",
        Arc::new(Float64Array::from(vec![None, Some(2.0)])),
        &[],
        &json!({}),
    );
    expect(late_float, "", Ok(json!([{"id": 1}, {"id": 2, "n": 2.0}]))).await;
}
