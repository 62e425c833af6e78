//! The messages in which the filter of a scan program travels.
//!
//! Nodes exchange them during an upgrade too, so no tag and no meaning may change.

use prost::{Message, Oneof};

#[derive(Clone, PartialEq, Message)]
pub struct Node {
    #[prost(oneof = "Kind", tags = "1, 2, 3, 5, 7, 8, 9, 12, 16, 18")]
    pub kind: Option<Kind>,
}

#[derive(Clone, PartialEq, Oneof)]
pub enum Kind {
    #[prost(message, tag = "1")]
    Column(Column),
    #[prost(message, tag = "2")]
    Literal(Literal),
    #[prost(message, tag = "3")]
    Chain(Chain),
    #[prost(message, tag = "5")]
    IsNull(Box<Operand>),
    #[prost(message, tag = "7")]
    Not(Box<Operand>),
    #[prost(message, tag = "8")]
    Case(Box<Case>),
    #[prost(message, tag = "9")]
    Cast(Box<Cast>),
    #[prost(message, tag = "12")]
    In(Box<In>),
    #[prost(message, tag = "16")]
    Call(Call),
    #[prost(message, tag = "18")]
    Like(Box<Like>),
}

#[derive(Clone, PartialEq, Message)]
pub struct Column {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(uint32, tag = "2")]
    pub place: u32,
}

/// Operands that one operator joins from the left.
#[derive(Clone, PartialEq, Message)]
pub struct Chain {
    #[prost(string, tag = "3")]
    pub operator: String,
    #[prost(message, repeated, tag = "4")]
    pub operands: Vec<Node>,
}

#[derive(Clone, PartialEq, Message)]
pub struct Operand {
    #[prost(message, required, tag = "1")]
    pub value: Node,
}

#[derive(Clone, PartialEq, Message)]
pub struct Case {
    #[prost(message, repeated, tag = "2")]
    pub branches: Vec<Branch>,
    #[prost(message, required, tag = "3")]
    pub otherwise: Node,
}

#[derive(Clone, PartialEq, Message)]
pub struct Branch {
    #[prost(message, required, tag = "1")]
    pub when: Node,
    #[prost(message, required, tag = "2")]
    pub then: Node,
}

#[derive(Clone, PartialEq, Message)]
pub struct Cast {
    #[prost(message, required, tag = "1")]
    pub value: Node,
    #[prost(message, required, tag = "2")]
    pub to: Type,
}

#[derive(Clone, PartialEq, Message)]
pub struct In {
    #[prost(message, required, tag = "1")]
    pub value: Node,
    #[prost(message, repeated, tag = "2")]
    pub items: Vec<Node>,
}

#[derive(Clone, PartialEq, Message)]
pub struct Like {
    #[prost(message, required, tag = "3")]
    pub text: Node,
    #[prost(message, required, tag = "4")]
    pub pattern: Node,
}

#[derive(Clone, PartialEq, Message)]
pub struct Call {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(message, repeated, tag = "2")]
    pub args: Vec<Node>,
    #[prost(message, required, tag = "4")]
    pub result: Type,
    /// Always true.
    #[prost(bool, tag = "5")]
    pub is_nullable: bool,
    /// Always the function's name.
    #[prost(string, tag = "6")]
    pub result_name: String,
}

#[derive(Clone, PartialEq, Message)]
pub struct Literal {
    #[prost(
        oneof = "Value",
        tags = "1, 2, 3, 5, 6, 7, 12, 13, 14, 20, 23, 26, 28, 29, 30, 33, 34"
    )]
    pub value: Option<Value>,
}

#[derive(Clone, PartialEq, Oneof)]
pub enum Value {
    #[prost(bool, tag = "1")]
    Bool(bool),
    #[prost(string, tag = "2")]
    Text(String),
    #[prost(string, tag = "3")]
    Char(String),
    #[prost(int32, tag = "5")]
    Int2(i32),
    #[prost(int32, tag = "6")]
    Int4(i32),
    #[prost(int64, tag = "7")]
    Int8(i64),
    #[prost(float, tag = "12")]
    Float4(f32),
    #[prost(double, tag = "13")]
    Float8(f64),
    #[prost(int32, tag = "14")]
    Date(i32),
    #[prost(message, tag = "20")]
    Decimal(Decimal),
    #[prost(string, tag = "23")]
    Jsonb(String),
    #[prost(message, tag = "26")]
    Timestamp(Micros),
    #[prost(bytes, tag = "28")]
    Bytea(Vec<u8>),
    #[prost(bytes, tag = "29")]
    Numeric(Vec<u8>),
    #[prost(message, tag = "30")]
    Time(Micros),
    #[prost(message, tag = "33")]
    Null(Type),
    #[prost(message, tag = "34")]
    Uuid(Fixed),
}

#[derive(Clone, PartialEq, Message)]
pub struct Decimal {
    /// Sixteen bytes, the most significant first.
    #[prost(bytes, tag = "1")]
    pub mantissa: Vec<u8>,
    #[prost(int64, tag = "2")]
    pub precision: i64,
    #[prost(int64, tag = "3")]
    pub scale: i64,
}

#[derive(Clone, PartialEq, Message)]
pub struct Micros {
    #[prost(int64, required, tag = "1")]
    pub micros: i64,
    /// Empty but for a `timestamptz`.
    #[prost(string, tag = "5")]
    pub zone: String,
}

#[derive(Clone, PartialEq, Message)]
pub struct Fixed {
    #[prost(bytes, tag = "1")]
    pub bytes: Vec<u8>,
    #[prost(int32, tag = "2")]
    pub length: i32,
}

#[derive(Clone, PartialEq, Message)]
pub struct Type {
    #[prost(
        oneof = "Layout",
        tags = "2, 6, 8, 10, 12, 13, 14, 15, 16, 17, 20, 22, 24, 31, 32, 35"
    )]
    pub layout: Option<Layout>,
}

/// The unit of all times.
pub const MICROSECONDS: i32 = 2;

#[derive(Clone, PartialEq, Oneof)]
pub enum Layout {
    #[prost(message, tag = "2")]
    Bool(()),
    #[prost(message, tag = "6")]
    Int2(()),
    #[prost(message, tag = "8")]
    Int4(()),
    #[prost(message, tag = "10")]
    Int8(()),
    #[prost(message, tag = "12")]
    Float4(()),
    #[prost(message, tag = "13")]
    Float8(()),
    #[prost(message, tag = "14")]
    Text(()),
    #[prost(message, tag = "15")]
    Bytea(()),
    /// With its length.
    #[prost(int32, tag = "16")]
    Uuid(i32),
    #[prost(message, tag = "17")]
    Date(()),
    #[prost(message, tag = "20")]
    Timestamp(Zoned),
    /// With its unit.
    #[prost(int32, tag = "22")]
    Time(i32),
    #[prost(message, tag = "24")]
    Decimal(Digits),
    #[prost(message, tag = "31")]
    Numeric(()),
    #[prost(message, tag = "32")]
    Char(()),
    #[prost(message, tag = "35")]
    Jsonb(()),
}

#[derive(Clone, PartialEq, Message)]
pub struct Zoned {
    #[prost(int32, tag = "1")]
    pub unit: i32,
    #[prost(string, tag = "2")]
    pub zone: String,
}

#[derive(Clone, PartialEq, Message)]
pub struct Digits {
    #[prost(uint32, tag = "3")]
    pub precision: u32,
    #[prost(int32, tag = "4")]
    pub scale: i32,
}
