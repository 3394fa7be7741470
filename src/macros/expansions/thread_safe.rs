//! The expansion of `#[derive(ThreadSafe)]`.

use proc_macro::TokenStream;
use quote::quote;
use syn::ItemStruct;

pub(crate) fn expand(item: ItemStruct) -> syn::Result<TokenStream> {
    if !item.generics.params.is_empty() {
        return Err(syn::Error::new_spanned(
            item.generics,
            "expected a struct without generics",
        ));
    }
    let (name, field_types) = (&item.ident, item.fields.iter().map(|field| &field.ty));
    let expansion = quote! {
        const _: () = {
            const fn require_thread_safe<T: ?::core::marker::Sized + ::core::marker::Send + ::core::marker::Sync>() {}
            #(require_thread_safe::<#field_types>();)*
        };
        // SAFETY: every field is `Send` and `Sync`, which is the compiler's own rule for a struct.
        unsafe impl ::core::marker::Send for #name {}
        // SAFETY: as above.
        unsafe impl ::core::marker::Sync for #name {}
    };
    Ok(expansion.into())
}
