//! The types of the files in `proto/qdrant`, as tables for the decoder and the encoder.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use prost::Message as _;
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorSet};

const DESCRIPTORS: &[u8] = include_bytes!("../generated/qdrant.binpb");

/// The type of a field's values.
#[derive(Debug)]
pub(super) enum Kind {
    Scalar(Type),
    /// The numbers with their names in JSON.
    Enum(Vec<(u64, String)>),
    Message(MessageId),
    /// Holds the type of the entries.
    Map(MessageId),
}

#[derive(Debug)]
pub(super) struct Field {
    pub(super) name: String,
    pub(super) number: u32,
    pub(super) kind: Kind,
    pub(super) is_list: bool,
    /// Whether a receiver can tell that it is absent. If not, it has its default then.
    pub(super) has_presence: bool,
    /// Whether it excludes the message's other fields of this sort.
    pub(super) is_alternative: bool,
}

#[derive(Debug)]
pub(super) struct Message {
    /// Without its package and its outer message.
    pub(super) name: String,
    pub(super) fields: Vec<Field>,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct MessageId(usize);

impl MessageId {
    pub(super) fn get(self) -> &'static Message {
        &SCHEMA.messages[self.0]
    }
}

struct Schema {
    messages: Vec<Message>,
    /// The types of the request and the reply, by path.
    methods: BTreeMap<String, [MessageId; 2]>,
}

/// The definitions of all files, by their full names.
#[derive(Default)]
struct Definitions<'a> {
    messages: Vec<(String, &'a DescriptorProto)>,
    enums: BTreeMap<String, &'a EnumDescriptorProto>,
}

impl<'a> Definitions<'a> {
    fn add(
        &mut self,
        scope: &str,
        messages: &'a [DescriptorProto],
        enums: &'a [EnumDescriptorProto],
    ) {
        self.enums.extend(
            enums
                .iter()
                .map(|definition| (format!("{scope}.{}", definition.name()), definition)),
        );
        for message in messages {
            let name = format!("{scope}.{}", message.name());
            self.add(&name, &message.nested_type, &message.enum_type);
            self.messages.push((name, message));
        }
    }

    fn id(&self, full_name: &str) -> MessageId {
        MessageId(
            self.messages
                .iter()
                .position(|(name, _)| name == full_name)
                .expect("a compiled type"),
        )
    }

    fn field(&self, field: &FieldDescriptorProto) -> Field {
        let kind = match field.r#type() {
            Type::Message => {
                let id = self.id(field.type_name());
                let is_entry = self.messages[id.0]
                    .1
                    .options
                    .as_ref()
                    .is_some_and(|options| options.map_entry());
                if is_entry {
                    Kind::Map(id)
                } else {
                    Kind::Message(id)
                }
            }
            Type::Enum => {
                let definition = self.enums[field.type_name()];
                let values = definition.value.iter();
                Kind::Enum(
                    values
                        .map(|value| {
                            (
                                value.number().unsigned_abs().into(),
                                json_name(definition.name(), value.name()),
                            )
                        })
                        .collect(),
                )
            }
            scalar => Kind::Scalar(scalar),
        };
        let is_list = field.label() == Label::Repeated;
        Field {
            name: field.name().to_owned(),
            number: field.number().unsigned_abs(),
            has_presence: !is_list
                && (field.oneof_index.is_some() || matches!(kind, Kind::Message(_))),
            is_alternative: field.oneof_index.is_some() && !field.proto3_optional(),
            is_list,
            kind,
        }
    }
}

/// The spelling of an enum's value in REST.
fn json_name(type_name: &str, name: &str) -> String {
    if type_name == "Distance" {
        return name.to_owned();
    }
    let (mut words, mut is_after_lowercase) = (String::new(), false);
    for letter in name.strip_prefix(type_name).unwrap_or(name).chars() {
        words.extend((is_after_lowercase && letter.is_uppercase()).then_some('_'));
        words.push(letter.to_ascii_lowercase());
        is_after_lowercase = letter.is_lowercase();
    }
    words
}

static SCHEMA: LazyLock<Schema> = LazyLock::new(|| {
    let files = FileDescriptorSet::decode(DESCRIPTORS)
        .expect("generated descriptors")
        .file;
    let mut definitions = Definitions::default();
    for file in &files {
        definitions.add(
            &format!(".{}", file.package()),
            &file.message_type,
            &file.enum_type,
        );
    }
    let mut methods = BTreeMap::new();
    for service in files.iter().flat_map(|file| &file.service) {
        for method in &service.method {
            let types =
                [method.input_type(), method.output_type()].map(|name| definitions.id(name));
            methods.insert(
                format!("/qdrant.{}/{}", service.name(), method.name()),
                types,
            );
        }
    }
    let message = |(_, message): &(String, &DescriptorProto)| Message {
        name: message.name().to_owned(),
        fields: message
            .field
            .iter()
            .map(|field| definitions.field(field))
            .collect(),
    };
    Schema {
        messages: definitions.messages.iter().map(message).collect(),
        methods,
    }
});

/// The types of a method's request and reply.
pub(super) fn method(path: &str) -> Option<(&'static Message, &'static Message)> {
    SCHEMA
        .methods
        .get(path)
        .map(|[request, reply]| (request.get(), reply.get()))
}

#[cfg(test)]
pub(super) fn paths() -> impl Iterator<Item = &'static str> {
    SCHEMA.methods.keys().map(String::as_str)
}
