//! Lossless conversion between agent attributes and their OpAMP wire types.

use model::{Attribute, AttributeValue, Attributes};
use opamp_proto::wire::{self, any_value::Value};

pub fn from_description(description: wire::AgentDescription) -> Attributes {
    let wire::AgentDescription { identifying_attributes, non_identifying_attributes } = description;
    Attributes {
        identifying: identifying_attributes.into_iter().map(from_wire).collect(),
        non_identifying: non_identifying_attributes.into_iter().map(from_wire).collect(),
    }
}

pub fn from_wire(pair: wire::KeyValue) -> Attribute {
    let wire::KeyValue { key, value } = pair;
    Attribute { key, value: value.map_or(AttributeValue::Empty, value_from_wire) }
}

pub fn to_wire(attribute: Attribute) -> wire::KeyValue {
    wire::KeyValue { key: attribute.key, value: Some(value_to_wire(attribute.value)) }
}

fn value_from_wire(value: wire::AnyValue) -> AttributeValue {
    match value.value {
        None => AttributeValue::Empty,
        Some(Value::StringValue(text)) => AttributeValue::String(text),
        Some(Value::BoolValue(value)) => AttributeValue::Bool(value),
        Some(Value::IntValue(value)) => AttributeValue::Int(value),
        Some(Value::DoubleValue(value)) => AttributeValue::Double(value),
        Some(Value::BytesValue(bytes)) => AttributeValue::Bytes(bytes),
        Some(Value::ArrayValue(list)) => {
            AttributeValue::Array(list.values.into_iter().map(value_from_wire).collect())
        }
        Some(Value::KvlistValue(map)) => AttributeValue::Map(map.values.into_iter().map(from_wire).collect()),
    }
}

fn value_to_wire(value: AttributeValue) -> wire::AnyValue {
    let value = match value {
        AttributeValue::Empty => None,
        AttributeValue::String(text) => Some(Value::StringValue(text)),
        AttributeValue::Bool(value) => Some(Value::BoolValue(value)),
        AttributeValue::Int(value) => Some(Value::IntValue(value)),
        AttributeValue::Double(value) => Some(Value::DoubleValue(value)),
        AttributeValue::Bytes(bytes) => Some(Value::BytesValue(bytes)),
        AttributeValue::Array(list) => {
            let values = list.into_iter().map(value_to_wire).collect();
            Some(Value::ArrayValue(wire::ArrayValue { values }))
        }
        AttributeValue::Map(pairs) => {
            let values = pairs.into_iter().map(to_wire).collect();
            Some(Value::KvlistValue(wire::KeyValueList { values }))
        }
    };
    wire::AnyValue { value }
}

#[cfg(test)]
mod tests;
