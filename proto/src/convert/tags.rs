//! Converts the operations on tags.

use stator_model::{Error, Result, api};

use crate::capacity::without_capacity;
use crate::v1;

without_capacity! {
    TagResourceRequest => TagResourceResponse,
    UntagResourceRequest => UntagResourceResponse,
    ListTagsOfResourceRequest => ListTagsOfResourceResponse,
}

convert_growing! {
    TagResource <-> TagResourceRequest { table_name, tags }
    TagResourceAnswer <-> TagResourceResponse {}
    UntagResource <-> UntagResourceRequest { table_name, tag_keys }
    UntagResourceAnswer <-> UntagResourceResponse {}
    ListTagsOfResource <-> ListTagsOfResourceRequest { table_name }
    ListTagsOfResourceAnswer <-> ListTagsOfResourceResponse { tags }
}
