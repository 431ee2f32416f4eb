/** The numeric owner of a tar entry. */
export interface TarOwner {
  readonly uid: number
  readonly gid: number
}

/** The fields of a ustar header. Names are latin1 and are truncated to 100 bytes. */
export interface TarHeaderFields {
  /** The type flag, such as "0" for a regular file. */
  readonly type: string
  readonly name: string
  readonly size: number
  readonly mode: number
  readonly seconds: number
  readonly target?: string
  /** Root if absent. */
  readonly owner?: TarOwner | undefined
  readonly device?: { readonly major: number; readonly minor: number } | undefined
}

/** Writes a header (POSIX.1-2001 pax, ustar Interchange Format) into the 512 zeroed bytes at offset `at`. */
export function writeTarHeader(h: Buffer, at: number, e: TarHeaderFields): void {
  h.write(e.name, at, 100, 'latin1')
  octal(h, at + 100, e.mode, 7)
  octal(h, at + 108, e.owner?.uid ?? 0, 7)
  octal(h, at + 116, e.owner?.gid ?? 0, 7)
  if (e.size < 8 ** 11) octal(h, at + 124, e.size, 11)
  else {
    // GNU's base-256 encoding, for sizes that do not fit the octal field.
    h.writeBigUInt64BE(BigInt(e.size), at + 128)
    h[at + 124] = 0x80
  }
  octal(h, at + 136, e.seconds, 11)
  h.write(e.type, at + 156, 1, 'latin1')
  if (e.target) h.write(e.target, at + 157, 100, 'latin1')
  h.write('ustar\x0000', at + 257, 8, 'latin1')
  if (e.device) {
    octal(h, at + 329, e.device.major, 7)
    octal(h, at + 337, e.device.minor, 7)
  }
  // The checksum is computed with spaces in its own field.
  h.fill(0x20, at + 148, at + 156)
  let sum = 0
  for (let i = at; i < at + 512; i++) sum += h[i]!
  octal(h, at + 148, sum, 6)
  h[at + 154] = 0
}

function octal(into: Buffer, at: number, value: number, digits: number): void {
  let rest = value
  for (let i = at + digits - 1; i >= at; i--) {
    into[i] = 0x30 + (rest % 8)
    rest = Math.floor(rest / 8)
  }
}

/** The header of a regular file or directory with a short name and the default mode. */
export function tarHeader(name: string, size: number, isDirectory: boolean, seconds = 0): Buffer {
  const h = Buffer.alloc(512)
  writeTarHeader(h, 0, { type: isDirectory ? '5' : '0', name, size, mode: isDirectory ? 0o755 : 0o644, seconds })
  return h
}

/** The zeros that fill the last block of an entry. */
export const tarPadding = (size: number): Buffer => Buffer.alloc((512 - (size % 512)) % 512)
