//! A hook or level as it is written: one table, or a list of tables.

use std::fmt;
use std::ops::Range;

use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer};
use serde::de::{Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use sitegate_host::diagnostic::Spanned;

use crate::Table;

/// The tables of a hook or level.
pub(crate) struct Written {
    /// The place of the whole hook or level.
    pub(crate) span: Range<usize>,
    pub(crate) tables: Vec<Spanned<Table>>,
    pub(crate) is_list: bool,
}

impl<'de> Deserialize<'de> for Written {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let shape = Spanned::<Shape>::deserialize(deserializer)?;
        let span = shape.span();
        Ok(match shape.into_inner() {
            Shape::One(table) => {
                Self { tables: vec![Spanned::new(span.clone(), table)], span, is_list: false }
            }
            Shape::List(tables) => Self { span, tables, is_list: true },
        })
    }
}

enum Shape {
    One(Table),
    List(Vec<Spanned<Table>>),
}

impl<'de> Deserialize<'de> for Shape {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ShapeVisitor)
    }
}

struct ShapeVisitor;

impl<'de> Visitor<'de> for ShapeVisitor {
    type Value = Shape;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a map")
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Shape, A::Error> {
        Table::deserialize(MapAccessDeserializer::new(map)).map(Shape::One)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<Shape, A::Error> {
        Vec::deserialize(SeqAccessDeserializer::new(list)).map(Shape::List)
    }
}
