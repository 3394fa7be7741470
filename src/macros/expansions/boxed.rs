//! The expansion of `#[boxed]`.

use proc_macro::TokenStream;
use quote::{ToTokens, format_ident, quote};
use syn::visit_mut::{self, VisitMut};
use syn::{
    FnArg, ItemFn, Lifetime, Pat, ReturnType, Signature, TypeReference, Visibility, parse_quote,
};

pub(crate) fn expand(mut body: ItemFn) -> syn::Result<TokenStream> {
    let mut signature = body.sig.clone();
    let visibility = std::mem::replace(&mut body.vis, Visibility::Inherited);
    let docs: Vec<_> = body
        .attrs
        .extract_if(.., |attribute| attribute.path().is_ident("doc"))
        .collect();
    body.sig.ident = format_ident!("{}_unboxed", signature.ident);
    let name = &body.sig.ident;
    let owner = is_associated(&signature).then(|| quote!(Self::));

    let mut lifetimes = OneLifetime { is_used: false };
    let mut arguments = Vec::new();
    for input in &mut signature.inputs {
        lifetimes.visit_fn_arg_mut(input);
        arguments.push(match input {
            FnArg::Receiver(receiver) => receiver.self_token.to_token_stream(),
            FnArg::Typed(argument) => match &mut *argument.pat {
                Pat::Ident(binding) => {
                    binding.mutability = None;
                    binding.ident.to_token_stream()
                }
                other => return Err(syn::Error::new_spanned(other, "expected a plain name")),
            },
        });
    }
    let lifetime: Lifetime = if lifetimes.is_used {
        signature.generics.params.insert(0, parse_quote!('boxed));
        parse_quote!('boxed)
    } else {
        parse_quote!('static)
    };
    lifetimes.visit_return_type_mut(&mut signature.output);
    let output = match &signature.output {
        ReturnType::Default => quote!(()),
        ReturnType::Type(_, output) => output.to_token_stream(),
    };
    signature.asyncness = None;
    signature.output = parse_quote! {
        -> ::std::pin::Pin<Box<dyn ::std::future::Future<Output = #output> + Send + #lifetime>>
    };
    let expansion = quote! {
        #(#docs)*
        #[must_use = "futures do nothing unless awaited"]
        #visibility #signature {
            Box::pin(#owner #name(#(#arguments),*))
        }

        #body
    };
    Ok(expansion.into())
}

fn is_associated(signature: &Signature) -> bool {
    let text = signature.to_token_stream().to_string();
    let mut words = text.split(|character: char| !character.is_alphanumeric());
    signature.receiver().is_some() || words.any(|word| word == "Self")
}

/// Names the outermost elided lifetimes `'boxed`. Those behind a reference outlive it anyway.
struct OneLifetime {
    is_used: bool,
}

impl OneLifetime {
    fn name_if_elided(&mut self, lifetime: &mut Option<Lifetime>) {
        self.visit_lifetime_mut(lifetime.get_or_insert_with(|| parse_quote!('_)));
    }
}

impl VisitMut for OneLifetime {
    fn visit_lifetime_mut(&mut self, lifetime: &mut Lifetime) {
        if lifetime.ident == "_" {
            *lifetime = parse_quote!('boxed);
            self.is_used = true;
        }
    }

    fn visit_type_reference_mut(&mut self, reference: &mut TypeReference) {
        self.name_if_elided(&mut reference.lifetime);
    }

    fn visit_receiver_mut(&mut self, receiver: &mut syn::Receiver) {
        match &mut receiver.kind {
            syn::ReceiverKind::Reference(_, lifetime, _) => self.name_if_elided(lifetime),
            _ => visit_mut::visit_receiver_mut(self, receiver),
        }
    }
}
