//! Client methods for holds.

use model::hold::Decision;
use reqwest::Method;

use super::{Client, ClientError, percent_encode};
use crate::holds::{Hold, HoldAnswer, HoldList};

impl Client {
    /// `GET /holds`.
    pub async fn holds(&self) -> Result<HoldList, ClientError> {
        self.get("/holds").await
    }

    /// `POST /holds/{id}/release` or `/discard`, for the effects that `hold` lists.
    pub async fn decide_hold(&self, hold: &Hold, decision: Decision) -> Result<(), ClientError> {
        let path = format!("/holds/{}/{}", percent_encode(&hold.id), decision.as_str());
        let answer = HoldAnswer { effects: hold.effects.clone() };
        self.exchange::<_, ()>((Method::POST, &path), None, Some(&answer)).await.map(drop)
    }
}
