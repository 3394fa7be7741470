//! [`macro@boxed`] and [`ThreadSafe`], which keep the build of asynchronous code short.

mod expansions;

use proc_macro::TokenStream;

/// Makes an `async fn` return its future boxed.
///
/// A plain `async fn`, with all that it awaits, is compiled again in each crate that awaits it, and proved to be `Send` again for
/// each task that reaches it. The attribute leaves the body in a private `async fn`, and adds a function that only boxes a call of it.
/// That function has one lifetime and no `async` block, so the compiler may cache its proofs. It may not for the expansion of
/// `async-trait` or `async-recursion`.
///
/// Arguments need plain names and elided lifetimes. A function in an `impl` must take `self` or mention `Self`.
///
/// ```
/// struct Greeter(&'static str);
///
/// impl Greeter {
///     #[elacsym_macros::boxed]
///     async fn greet(&self, name: Option<&str>) -> String {
///         format!("{} {}", self.0, name.unwrap_or("you"))
///     }
/// }
///
/// let mut future: std::pin::Pin<Box<dyn Future<Output = String> + Send>> = Greeter("hello").greet(None);
/// let mut context = std::task::Context::from_waker(std::task::Waker::noop());
/// assert_eq!(future.as_mut().poll(&mut context), "hello you".to_owned().into());
/// ```
#[proc_macro_attribute]
pub fn boxed(_arguments: TokenStream, item: TokenStream) -> TokenStream {
    syn::parse(item)
        .and_then(expansions::boxed::expand)
        .unwrap_or_else(|error| error.into_compile_error().into())
}

/// Implements `Send` and `Sync` for a struct, and proves once that its fields have both.
///
/// The compiler does not cache these proofs for a type that holds a `dyn Trait` or a reference at any depth. Without the derive, it
/// walks through all types beneath such a struct again for each future that holds one.
///
/// ```
/// #[derive(elacsym_macros::ThreadSafe)]
/// struct Greeter(&'static str, std::sync::Arc<u8>);
///
/// let greeter = Greeter("hello", 1.into());
/// let borrowed = &greeter;
/// assert_eq!(std::thread::scope(|scope| scope.spawn(move || borrowed.0).join().ok()), Some("hello"));
/// ```
///
/// A field that is not `Sync` is refused:
///
/// ```compile_fail,E0277
/// #[derive(elacsym_macros::ThreadSafe)]
/// struct Greeter(&'static str, std::cell::Cell<u8>);
/// ```
///
/// So is one that is not `Send`:
///
/// ```compile_fail,E0277
/// #[derive(elacsym_macros::ThreadSafe)]
/// struct Greeter(&'static str, std::sync::MutexGuard<'static, u8>);
/// ```
#[proc_macro_derive(ThreadSafe)]
pub fn thread_safe(item: TokenStream) -> TokenStream {
    syn::parse(item)
        .and_then(expansions::thread_safe::expand)
        .unwrap_or_else(|error| error.into_compile_error().into())
}
