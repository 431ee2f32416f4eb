/** How many sizes are tried at once. Each round waits for the timeout of those that do not pass. */
const SIZES_PER_ROUND = 12

/** The largest size that passes, given one that does and a larger one that does not. */
export async function largestPacket(
  range: { readonly passing: number; readonly failing: number },
  passes: (bytes: number) => Promise<boolean>,
): Promise<number> {
  let { passing, failing } = range
  while (failing - passing > 1) {
    const step = Math.ceil((failing - passing) / SIZES_PER_ROUND)
    const sizes: number[] = []
    for (let bytes = passing + step; bytes < failing; bytes += step) sizes.push(bytes)
    const last = (await Promise.all(sizes.map(passes))).lastIndexOf(true)
    passing = sizes[last] ?? passing
    failing = sizes[last + 1] ?? failing
  }
  return passing
}
