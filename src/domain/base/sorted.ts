/** Index of the first element that is not below `key`, in an array sorted by that key. */
export function lowerBound<T>(
  sorted: readonly T[],
  key: string,
  getKey: (element: T) => string,
): number {
  let low = 0;
  let high = sorted.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (getKey(sorted[middle] as T) < key) low = middle + 1;
    else high = middle;
  }
  return low;
}
