//! Generates the messages of `raft-proto` without `protoc`.
//!
//! The workspace's `[patch.crates-io]` puts this crate in place of the published `protobuf-build`.
//! It has only the calls of the build script of `raft-proto` 0.7. `protox` parses the `.proto`
//! files, and `protobuf-codegen` writes the Rust code.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::{env, fs};

use protobuf::Message;
use protobuf::descriptor::FileDescriptorSet;
use protobuf::rustproto::exts::carllerche_bytes_for_bytes_all;
use protobuf_codegen::Customize;

#[cfg(feature = "prost-codec")]
compile_error!("Stator's protobuf-build does not support `prost-codec`: use `protobuf-codec`");

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// Compiles `.proto` files to modules, which `$OUT_DIR/protos/mod.rs` declares.
#[derive(Debug, Default)]
pub struct Builder {
    source_dir: PathBuf,
    import_dirs: Vec<PathBuf>,
}

impl Builder {
    /// Creates a builder without directories.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the directory whose `.proto` files are compiled.
    pub fn search_dir_for_protos(&mut self, dir: &str) -> &mut Self {
        self.source_dir = dir.into();
        self
    }

    /// Sets the directories in which imports are resolved. One of them must contain the sources.
    pub fn includes(&mut self, dirs: &[String]) -> &mut Self {
        self.import_dirs = dirs.iter().map(PathBuf::from).collect();
        self
    }

    /// Does nothing, because `protox` always resolves `google/protobuf/*.proto`.
    pub fn include_google_protos(&mut self) -> &mut Self {
        self
    }

    /// Writes the modules.
    ///
    /// # Panics
    ///
    /// Panics on any error, which fails the calling build script.
    pub fn generate(&self) {
        if let Err(error) = self.write_modules() {
            panic!("cannot compile the .proto files in {}: {error}", self.source_dir.display());
        }
    }

    fn write_modules(&self) -> Result<()> {
        let out = Path::new(&env::var_os("OUT_DIR").ok_or("OUT_DIR is not set")?).join("protos");
        fs::create_dir_all(&out)?;
        fs::write(out.join("rustproto.proto"), generator_options())?;

        let mut compiler = protox::Compiler::new(self.import_dirs.iter().chain([&out]))?;
        compiler.include_imports(true).open_files(self.sources()?)?;
        let sources = compiler.files().filter(|file| !file.is_import());
        let sources: Vec<_> = sources.map(|file| file.name().to_owned()).collect();
        // Only the encoded form has the generator's options: prost's types drop extensions.
        let parsed = FileDescriptorSet::parse_from_bytes(&compiler.encode_file_descriptor_set())?;

        let mut declarations = String::new();
        for module in protobuf_codegen::r#gen(parsed.get_file(), &sources, &Customize::default()) {
            let code = reject_unknown_enum_values(str::from_utf8(&module.content)?)?;
            fs::write(out.join(&module.name), code)?;
            declarations += &format!("pub mod {};\n", module.name.trim_end_matches(".rs"));
        }
        Ok(fs::write(out.join("mod.rs"), declarations)?)
    }

    fn sources(&self) -> Result<Vec<PathBuf>> {
        let entries = fs::read_dir(&self.source_dir)?.map(|entry| Ok(entry?.path()));
        let mut paths = entries.collect::<Result<Vec<_>>>()?;
        paths.retain(|path| path.extension().is_some_and(|extension| extension == "proto"));
        paths.sort();
        Ok(paths)
    }
}

/// The file that `raft-proto` imports for its one option: fields of bytes have the type `Bytes`.
fn generator_options() -> String {
    let number = carllerche_bytes_for_bytes_all.field_number;
    format!(
        r#"syntax = "proto2";
        package rustproto;
        import "google/protobuf/descriptor.proto";
        extend google.protobuf.FileOptions {{
            optional bool carllerche_bytes_for_bytes_all = {number};
        }}"#
    )
}

/// Makes the decoders return an error for an unknown value of an enum, as with the published crate.
///
/// The generator's decoders keep the field's default. A Raft message of an unknown type would
/// become `MsgHup`, and an entry of an unknown type a normal one.
fn reject_unknown_enum_values(code: &str) -> Result<String> {
    let mut parts = code.split("::protobuf::rt::read_proto3_enum_with_unknown_fields_into(");
    let mut strict = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (arguments, rest) = part.split_once(")?").ok_or("an enum's decoder has no end")?;
        let field =
            arguments.strip_prefix("wire_type, is, &mut ").and_then(|it| it.split_once(','));
        let (field, _) = field.ok_or_else(|| format!("unexpected arguments: {arguments}"))?;
        let read = format!("{field} = is.read_enum()?;");
        let error = "::std::result::Result::Err(::protobuf::rt::unexpected_wire_type(wire_type))";
        let is_varint = "wire_type == ::protobuf::wire_format::WireTypeVarint";
        strict += &format!("if {is_varint} {{{read}}} else {{return {error};}}{rest}");
    }
    if strict.contains("enum_with_unknown_fields_into") {
        return Err("a decoder still accepts unknown values of an enum".into());
    }
    Ok(strict)
}
