//! Refuses exports and imports in a build without the feature `server`.

use crate::backups::Backups;

macro_rules! refuse {
    ($part:ident, $features:literal; $($handler:ident $(($extra:ty))?: $request:ident,)*) => {
        impl $part { $(
            pub(crate) async fn $handler(
                &self,
                _: &stator_model::api::$request,
                $(_: $extra,)?
                _: &stator_server_data::context::CallContext,
            ) -> stator_model::Result<
                <stator_model::api::$request as stator_model::api::Operation>::Answer,
            > {
                let text = concat!($features, " need a build with the feature `server`");
                Err(stator_model::Error::new(stator_model::ErrorKind::UnknownOperation, text))
            }
        )* }
    };
}
pub(crate) use refuse;

refuse! {
    Backups, "Exports and imports";
    export_table(Option<()>): ExportTableToPointInTime,
    describe_export: DescribeExport,
    list_exports: ListExports,
    import_table(Option<()>): ImportTable,
    describe_import: DescribeImport,
    list_imports: ListImports,
}
