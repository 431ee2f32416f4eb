/** Parses "64m", "1.5 GiB", "10Gi" or "512" in powers of 1024, as Docker reads memory sizes; null if it is invalid. */
export function parseSize(text: string): number | null {
  const m = /^(\d+(?:\.\d*)?|\.\d+)\s*(?:b|([kmgtp])i?b?)?$/i.exec(text)
  return m && Math.floor(Number(m[1]) * 1024 ** 'bkmgtp'.indexOf(m[2]?.toLowerCase() ?? 'b'))
}

/** A size in powers of 1000: "1.982MB". Docker shows three digits for image sizes and four for sums. */
export const humanSize = (bytes: number, digits = 4): string =>
  scaled(bytes, 1000, ['B', 'kB', 'MB', 'GB', 'TB', 'PB', 'EB'], digits)

/** A size in powers of 1024: "23.54GiB". */
export const binarySize = (bytes: number): string =>
  scaled(bytes, 1024, ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB', 'EiB'], 4)

function scaled(bytes: number, step: number, units: readonly string[], digits: number): string {
  let value = bytes
  let i = 0
  for (; value >= step && i < units.length - 1; i++) value /= step
  return `${Number(value.toPrecision(digits))}${units[i]}`
}
