//! TransactWriteItems and TransactGetItems.

use stator_model::EncodedItem;
use stator_model::api::{self, ConditionCheck, TransactAction};
use stator_model::error::{Error, Result};

use super::batch::{collections_from_wire, collections_to_wire};
use super::{
    decoded, encoded, item_to_wire, list_from_wire, list_to_wire, present_key, required_key,
};
use crate::v1;
use crate::v1::transact_action::Action;

impl From<ConditionCheck> for v1::ConditionCheck {
    fn from(check: ConditionCheck) -> Self {
        Self {
            table_name: check.table_name,
            key: present_key(check.key),
            condition_expression: check.condition_expression,
            expression_attribute_names: check.expression_attribute_names,
            expression_attribute_values: encoded(check.expression_attribute_values),
            return_old_on_condition_failure: check.return_old_on_condition_failure,
        }
    }
}

impl TryFrom<v1::ConditionCheck> for ConditionCheck {
    type Error = Error;

    fn try_from(message: v1::ConditionCheck) -> Result<Self> {
        let key = required_key(message.key, "key")?;
        let mut check = Self::new(message.table_name, key, message.condition_expression);
        check.expression_attribute_names = message.expression_attribute_names;
        check.expression_attribute_values = decoded(message.expression_attribute_values)?;
        check.return_old_on_condition_failure = message.return_old_on_condition_failure;
        Ok(check)
    }
}

impl From<TransactAction> for v1::TransactAction {
    fn from(action: TransactAction) -> Self {
        let action = match action {
            TransactAction::Put(it) => Some(Action::Put(it.into())),
            TransactAction::Update(it) => Some(Action::Update(it.into())),
            TransactAction::Delete(it) => Some(Action::Delete(it.into())),
            TransactAction::Check(it) => Some(Action::Check(it.into())),
            // The receiver refuses an empty action.
            _ => None,
        };
        Self { action }
    }
}

impl TryFrom<v1::TransactAction> for TransactAction {
    type Error = Error;

    fn try_from(message: v1::TransactAction) -> Result<Self> {
        Ok(match message.action.ok_or_else(Self::missing)? {
            Action::Put(it) => Self::Put(it.try_into()?),
            Action::Update(it) => Self::Update(it.try_into()?),
            Action::Delete(it) => Self::Delete(it.try_into()?),
            Action::Check(it) => Self::Check(it.try_into()?),
        })
    }
}

impl From<api::TransactWriteItems> for v1::TransactWriteItemsRequest {
    fn from(request: api::TransactWriteItems) -> Self {
        Self {
            actions: list_to_wire(request.actions),
            client_request_token: request.client_request_token,
            return_item_collection_metrics: request.return_item_collection_metrics,
            return_consumed_capacity: 0,
        }
    }
}

impl TryFrom<v1::TransactWriteItemsRequest> for api::TransactWriteItems {
    type Error = Error;

    fn try_from(message: v1::TransactWriteItemsRequest) -> Result<Self> {
        let mut request = Self::new(list_from_wire(message.actions)?);
        request.client_request_token = message.client_request_token;
        request.return_item_collection_metrics = message.return_item_collection_metrics;
        Ok(request)
    }
}

impl From<api::TransactWriteItemsAnswer> for v1::TransactWriteItemsResponse {
    fn from(answer: api::TransactWriteItemsAnswer) -> Self {
        Self {
            item_collection_metrics: collections_to_wire(answer.item_collection_metrics),
            is_replay: answer.is_replay,
            consumed_capacity: Vec::new(),
        }
    }
}

impl TryFrom<v1::TransactWriteItemsResponse> for api::TransactWriteItemsAnswer {
    type Error = Error;

    fn try_from(answer: v1::TransactWriteItemsResponse) -> Result<Self> {
        if answer.is_replay {
            return Ok(Self::of_replay());
        }
        collections_from_wire(answer.item_collection_metrics).map(Self::new)
    }
}

impl From<api::TransactGetItems> for v1::TransactGetItemsRequest {
    fn from(request: api::TransactGetItems) -> Self {
        let gets = list_to_wire(request.gets);
        Self { gets, return_consumed_capacity: 0 }
    }
}

impl TryFrom<v1::TransactGetItemsRequest> for api::TransactGetItems {
    type Error = Error;

    fn try_from(message: v1::TransactGetItemsRequest) -> Result<Self> {
        list_from_wire(message.gets).map(Self::new)
    }
}

impl From<api::TransactGetItemsAnswer> for v1::TransactGetItemsResponse {
    fn from(answer: api::TransactGetItemsAnswer) -> Self {
        let response = |item| v1::ItemResponse { item: item_to_wire(item) };
        let responses = answer.items.into_iter().map(response).collect();
        Self { responses, consumed_capacity: Vec::new() }
    }
}

impl TryFrom<v1::TransactGetItemsResponse> for api::TransactGetItemsAnswer {
    type Error = Error;

    fn try_from(answer: v1::TransactGetItemsResponse) -> Result<Self> {
        let items = answer.responses.into_iter().map(|it| it.item.map(EncodedItem::from_bytes));
        Ok(Self::new(items.collect()))
    }
}
