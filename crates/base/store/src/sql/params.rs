//! Statement parameters: tuples, arrays, `params!` and iterators. SQLite binds them in place.

use rusqlite::ToSql;
use rusqlite::types::{ToSqlOutput, Value};

use super::Result;

/// Receives parameters in order.
pub trait Bind {
    fn bind(&mut self, value: impl ToSql) -> Result<()>;
}

pub trait Params: Sized {
    fn bind_to(self, sink: &mut impl Bind) -> Result<()>;

    fn into_values(self) -> Result<Vec<Value>> {
        let mut values = Vec::new();
        self.bind_to(&mut values)?;
        Ok(values)
    }

    fn bind_sqlite(self, statement: &mut rusqlite::Statement<'_>) -> Result<()> {
        let mut binder = SqliteBinder { statement, bound: 0 };
        self.bind_to(&mut binder)?;
        match (binder.bound, binder.statement.parameter_count()) {
            (bound, expected) if bound == expected => Ok(()),
            (bound, expected) => Err(rusqlite::Error::InvalidParameterCount(bound, expected).into()),
        }
    }
}

struct SqliteBinder<'s, 'c> {
    statement: &'s mut rusqlite::Statement<'c>,
    bound: usize,
}

impl Bind for SqliteBinder<'_, '_> {
    #[inline]
    fn bind(&mut self, value: impl ToSql) -> Result<()> {
        self.bound += 1;
        Ok(self.statement.raw_bind_parameter(self.bound, value)?)
    }
}

impl Bind for Vec<Value> {
    fn bind(&mut self, value: impl ToSql) -> Result<()> {
        self.push(to_owned_value(&value)?);
        Ok(())
    }
}

fn to_owned_value(value: &dyn ToSql) -> Result<Value> {
    match value.to_sql()? {
        ToSqlOutput::Borrowed(value) => Ok(Value::try_from(value)?),
        ToSqlOutput::Owned(value) => Ok(value),
        _ => Err(rusqlite::types::FromSqlError::InvalidType.into()),
    }
}

pub struct FromIter<I>(I);

pub const fn params_from_iter<I: IntoIterator<Item: ToSql>>(values: I) -> FromIter<I> {
    FromIter(values)
}

impl<I: IntoIterator<Item: ToSql>> Params for FromIter<I> {
    fn bind_to(self, sink: &mut impl Bind) -> Result<()> {
        self.0.into_iter().try_for_each(|value| sink.bind(value))
    }
}

impl Params for &[&dyn ToSql] {
    fn bind_to(self, sink: &mut impl Bind) -> Result<()> {
        self.iter().try_for_each(|value| sink.bind(value))
    }
}

/// The only empty array, so that `[]` needs no type annotation.
impl Params for [i64; 0] {
    fn bind_to(self, _: &mut impl Bind) -> Result<()> {
        Ok(())
    }
}

macro_rules! arrays {
    ($($length:literal)*) => {$(
        impl<T: ToSql> Params for [T; $length] {
            fn bind_to(self, to: &mut impl Bind) -> Result<()> {
                self.iter().try_for_each(|value| to.bind(value))
            }
        }
    )*};
}

arrays!(1 2 3 4 5 6);

macro_rules! tuples {
    ($last:ident $last_value:ident) => {};
    ($first:ident $first_value:ident $($name:ident $value:ident)+) => {
        impl<$first: ToSql, $($name: ToSql),+> Params for ($first, $($name),+) {
            fn bind_to(self, to: &mut impl Bind) -> Result<()> {
                let ($first_value, $($value),+) = self;
                to.bind($first_value)?;
                $(to.bind($value)?;)+
                Ok(())
            }
        }
        tuples!($($name $value)+);
    };
}

tuples!(A a B b C c D d E e F f G g H h I i J j K k L l M m N n O o P p);
