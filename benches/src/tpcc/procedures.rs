//! The five transactions as stored functions: each is one statement and one round trip.

use tokio_postgres::error::SqlState;
use tokio_postgres::types::Type;
use tokio_postgres::{Client, Statement};

use super::txn::{CustomerKey, delivery, new_order, order_status, payment, stock_level};
use super::workload::Input;
use crate::db::{Conn, Params, TxError};
use crate::error::BenchError;
use crate::runner::Ending;

/// Creates or replaces the functions.
pub async fn create(client: &Client) -> Result<(), BenchError> {
    let created = client.batch_execute(include_str!("procedures.sql")).await;
    created.map_err(|error| BenchError::statement("creating the functions", &error))
}

/// A session's prepared calls.
pub struct Calls {
    new_order: Statement,
    payment: Statement,
    order_status: Statement,
    delivery: Statement,
    stock_level: Statement,
}

/// The customer's number and last name, of which one is NULL.
fn customer(who: &CustomerKey) -> (Option<i32>, Option<&str>) {
    match who {
        CustomerKey::Id(id) => (Some(*id), None),
        CustomerKey::LastName(name) => (None, Some(name)),
    }
}

impl Calls {
    /// Prepares the calls.
    pub async fn prepare(conn: &Conn) -> Result<Self, BenchError> {
        const INT: Type = Type::INT4;
        const INTS: Type = Type::INT4_ARRAY;
        let call = async |function: &str, types: &[Type]| {
            let params: Vec<String> = (1..=types.len()).map(|at| format!("${at}")).collect();
            conn.prepare(&format!("{function}({})", params.join(", ")), types).await
        };
        let payment = [INT, INT, INT, INT, INT, Type::VARCHAR, Type::NUMERIC];
        let order_status = [INT, INT, INT, Type::VARCHAR];
        Ok(Self {
            new_order: call("SELECT tpcc_new_order", &[INT, INT, INT, INTS, INTS, INTS]).await?,
            payment: call("SELECT tpcc_payment", &payment).await?,
            order_status: call("SELECT * FROM tpcc_order_status", &order_status).await?,
            delivery: call("SELECT tpcc_delivery", &[INT, INT]).await?,
            stock_level: call("SELECT tpcc_stock_level", &[INT, INT, INT]).await?,
        })
    }

    /// Executes a transaction.
    pub async fn execute(&self, conn: &Conn, input: &Input) -> Result<Ending, TxError> {
        let rows = match input {
            Input::NewOrder(input) => return self.order(conn, input).await,
            Input::Payment(input) => {
                let payment::Input { warehouse, district, who, amount, .. } = input;
                let (c_warehouse, c_district) =
                    (&input.customer_warehouse, &input.customer_district);
                let (id, name) = customer(who);
                let params: Params<'_> =
                    &[warehouse, district, c_warehouse, c_district, &id, &name, amount];
                conn.run_alone(&self.payment, params).await?
            }
            Input::OrderStatus(order_status::Input { warehouse, district, who }) => {
                let (id, name) = customer(who);
                conn.run_alone(&self.order_status, &[warehouse, district, &id, &name]).await?
            }
            Input::Delivery(delivery::Input { warehouse, carrier }) => {
                conn.run_alone(&self.delivery, &[warehouse, carrier]).await?
            }
            Input::StockLevel(stock_level::Input { warehouse, district, threshold }) => {
                conn.run_alone(&self.stock_level, &[warehouse, district, threshold]).await?
            }
        };
        match rows {
            0 => Err(TxError::Missing(String::from("a function has returned no row"))),
            _ => Ok(Ending::Committed),
        }
    }

    async fn order(&self, conn: &Conn, input: &new_order::Input) -> Result<Ending, TxError> {
        let new_order::Input { warehouse, district, customer, lines } = input;
        let items = Vec::from_iter(lines.iter().map(|line| line.item));
        let supplies = Vec::from_iter(lines.iter().map(|line| line.supply_warehouse));
        let quantities = Vec::from_iter(lines.iter().map(|line| line.quantity));
        let params: Params<'_> = &[warehouse, district, customer, &items, &supplies, &quantities];
        match conn.run_alone(&self.new_order, params).await {
            Err(TxError::Db(error)) if error.code() == Some(&SqlState::RAISE_EXCEPTION) => {
                Ok(Ending::RolledBack)
            }
            done => done.map(|_| Ending::Committed),
        }
    }
}
