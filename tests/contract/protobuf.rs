//! Clients that were generated from the released `.proto` files keep working.

use std::collections::BTreeSet;

use prost::Message;
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorSet};

use crate::generated::descriptors;

/// Everything that a client may rely on: each method, field and enum value, as a line of text.
fn promises(descriptors: &FileDescriptorSet) -> BTreeSet<String> {
    let mut lines = BTreeSet::new();
    for file in &descriptors.file {
        for service in &file.service {
            lines.extend(service.method.iter().map(|method| {
                let request = (method.input_type(), method.client_streaming());
                let response = (method.output_type(), method.server_streaming());
                format!(
                    "{}.{}/{} {request:?} {response:?}",
                    file.package(),
                    service.name(),
                    method.name()
                )
            }));
        }
        add_types(
            &mut lines,
            file.package(),
            &file.message_type,
            &file.enum_type,
        );
    }
    lines
}

fn add_types(
    lines: &mut BTreeSet<String>,
    scope: &str,
    messages: &[DescriptorProto],
    enums: &[EnumDescriptorProto],
) {
    for enumeration in enums {
        let values = enumeration.value.iter();
        lines.extend(values.map(|value| {
            format!(
                "{scope}.{}.{} = {}",
                enumeration.name(),
                value.name(),
                value.number()
            )
        }));
    }
    for message in messages {
        let name = format!("{scope}.{}", message.name());
        lines.extend(message.field.iter().map(|field| {
            let oneof = field
                .oneof_index
                .map(|index| message.oneof_decl[index as usize].name());
            let kind = (field.label(), field.r#type(), field.type_name(), oneof);
            format!("{name}.{} = {} {kind:?}", field.name(), field.number())
        }));
        add_types(lines, &name, &message.nested_type, &message.enum_type);
    }
}

fn breaking_changes(old: &FileDescriptorSet, new: &FileDescriptorSet) -> Vec<String> {
    promises(old).difference(&promises(new)).cloned().collect()
}

#[test]
fn proto_files_keep_every_released_method_field_and_enum_value() {
    let released = std::fs::read("released/descriptors.binpb").expect("the released descriptors");
    let released = FileDescriptorSet::decode(&released[..]).expect("valid descriptors");
    assert!(promises(&released).len() > 400);
    assert_eq!(breaking_changes(&released, &descriptors()), [""; 0]);
}

#[test]
fn renumbered_renamed_and_retyped_fields_are_breaking_and_new_ones_are_not() {
    let changes: [fn(&mut FieldDescriptorProto); 4] = [
        |field| field.number = Some(99),
        |field| field.name = Some("other".to_owned()),
        |field| field.set_type(Type::Sfixed32),
        |field| field.set_label(Label::Repeated),
    ];
    let old = descriptors();
    for change in changes {
        let mut new = old.clone();
        change(&mut new.file[0].message_type[0].field[0]);
        assert_eq!(breaking_changes(&old, &new).len(), 1);
        new.file[0].message_type[0]
            .field
            .push(old.file[0].message_type[0].field[0].clone());
        assert_eq!(breaking_changes(&old, &new), [""; 0]);
    }
}
