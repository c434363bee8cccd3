/**
 * Returns a signal that aborts with `signal`, or after the time. `AbortSignal.any` cannot do this
 * with `AbortSignal.timeout`: Node.js 20 collects the latter as garbage, and it then never aborts.
 */
export function withTimeLimit(signal: AbortSignal, ms: number): AbortSignal {
  const late = new AbortController();
  setTimeout(() => late.abort(new DOMException("the time is over", "TimeoutError")), ms).unref();
  return AbortSignal.any([signal, late.signal]);
}
