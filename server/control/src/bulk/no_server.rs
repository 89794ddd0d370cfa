//! Refuses exports and imports in a build without the feature `server`.

use stator_model::api::{self, Operation};
use stator_model::{Error, ErrorKind, Result};
use stator_server_data::context::CallContext;

use crate::backups::Backups;

macro_rules! refuse {
    ($($handler:ident $(($extra:ty))?: $request:ident,)*) => {
        impl Backups { $(
            pub(crate) async fn $handler(
                &self,
                _: &api::$request,
                $(_: $extra,)?
                _: &CallContext,
            ) -> Result<<api::$request as Operation>::Answer> {
                let text = "Exports and imports need a build with the feature `server`";
                Err(Error::new(ErrorKind::UnknownOperation, text))
            }
        )* }
    };
}

refuse! {
    export_table(Option<()>): ExportTableToPointInTime,
    describe_export: DescribeExport,
    list_exports: ListExports,
    import_table(Option<()>): ImportTable,
    describe_import: DescribeImport,
    list_imports: ListImports,
}
