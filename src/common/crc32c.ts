/** CRC-32C (Castagnoli), reflected. */
const POLYNOMIAL = 0x82f63b78

const shift = (c: number): number => (c & 1 ? (c >>> 1) ^ POLYNOMIAL : c >>> 1)

/** TABLES[n][b] is the change of the checksum by byte b with n bytes after it, so that eight bytes are one step. */
const TABLES = [
  Int32Array.from({ length: 256 }, (_, n) => {
    let c = n
    for (let k = 0; k < 8; k++) c = shift(c)
    return c
  }),
]
for (let n = 1; n < 8; n++) TABLES.push(TABLES[n - 1]!.map((c) => (c >>> 8) ^ TABLES[0]![c & 255]!))

type Eight<T> = readonly [T, T, T, T, T, T, T, T]

/**
 * The CRC-32C of `bytes`, continuing from `previous`, that of the bytes before them. A start verifies all tables of the
 * Raft log with this; byte by byte, 100 MB would take 0.3 s.
 */
export function crc32c(bytes: Uint8Array, previous = 0): number {
  const [t0, t1, t2, t3, t4, t5, t6, t7] = TABLES as unknown as Eight<Int32Array>
  const whole = bytes.length & ~7
  let c = ~previous
  let i = 0
  for (; i < whole; i += 8)
    c =
      t7[(c ^ bytes[i]!) & 255]! ^
      t6[((c >>> 8) ^ bytes[i + 1]!) & 255]! ^
      t5[((c >>> 16) ^ bytes[i + 2]!) & 255]! ^
      t4[(c >>> 24) ^ bytes[i + 3]!]! ^
      t3[bytes[i + 4]!]! ^
      t2[bytes[i + 5]!]! ^
      t1[bytes[i + 6]!]! ^
      t0[bytes[i + 7]!]!
  for (; i < bytes.length; i++) c = t0[(c ^ bytes[i]!) & 255]! ^ (c >>> 8)
  return ~c >>> 0
}

/**
 * Corrects a single-bit error in place, and returns whether there was one. A CRC is linear, so the difference between
 * the actual and the expected value identifies the bit. For 32 KiB, other damage passes for such an error once in 16,000
 * cases.
 */
export function correctBitByCrc(bytes: Uint8Array, expected: number): boolean {
  const syndrome = crc32c(bytes) ^ expected
  let effect = 1
  for (let bit = bytes.length * 8 - 1; bit >= 0; bit--) {
    effect = shift(effect)
    if (effect !== syndrome) continue
    bytes[bit >> 3]! ^= 1 << (bit & 7)
    return true
  }
  return false
}

/** Corrects a single-bit error in place by trying every bit until `isValid` holds. Returns whether it did. */
export function correctBitBySearch(bytes: Uint8Array, isValid: () => boolean): boolean {
  for (let bit = 0; bit < bytes.length * 8; bit++) {
    bytes[bit >> 3]! ^= 1 << (bit & 7)
    if (isValid()) return true
    bytes[bit >> 3]! ^= 1 << (bit & 7)
  }
  return false
}
