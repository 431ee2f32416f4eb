/** From linux/netlink.h and linux/netfilter/nfnetlink.h. */
const MESSAGE_HEADER = 16
const NETFILTER_HEADER = 4
const TYPE_MASK = 0x3fff

const aligned = (size: number): number => (size + 3) & ~3

/** The netlink attributes of a message, or those nested in an attribute. An absent attribute reads as empty. */
export class NetlinkAttributes {
  readonly #all: { readonly type: number; readonly content: Buffer }[] = []

  constructor(bytes: Buffer) {
    for (let at = 0; at + 4 <= bytes.length;) {
      const size = bytes.readUInt16LE(at)
      if (size < 4) break
      this.#all.push({ type: bytes.readUInt16LE(at + 2) & TYPE_MASK, content: bytes.subarray(at + 4, at + size) })
      at += aligned(size)
    }
  }

  bytes(type: number): Buffer {
    return this.#all.find((a) => a.type === type)?.content ?? Buffer.alloc(0)
  }

  text(type: number): string {
    return this.bytes(type).toString().replace(/\0.*/s, '')
  }

  /** A big-endian signed number of 32 or 64 bits; null if it is absent. */
  number(type: number): number | null {
    const bytes = this.bytes(type)
    return bytes.length === 8 ? Number(bytes.readBigInt64BE()) : bytes.length === 4 ? bytes.readInt32BE() : null
  }

  nested(type: number): NetlinkAttributes {
    return new NetlinkAttributes(this.bytes(type))
  }

  /** The entries of an attribute that is a list. */
  list(type: number): NetlinkAttributes[] {
    return this.nested(type).#all.map((a) => new NetlinkAttributes(a.content))
  }
}

/** A netlink message of netfilter. */
export interface NetlinkMessage {
  readonly family: number
  readonly attributes: NetlinkAttributes
}

/** Splits the kernel's reply into its messages. It also reads those of generic netlink, whose header has the same size. */
export function readMessages(bytes: Buffer): NetlinkMessage[] {
  const messages: NetlinkMessage[] = []
  const headers = MESSAGE_HEADER + NETFILTER_HEADER
  for (let at = 0; at + headers <= bytes.length;) {
    const size = bytes.readUInt32LE(at)
    if (size < headers) break
    const attributes = new NetlinkAttributes(bytes.subarray(at + headers, at + size))
    messages.push({ family: bytes[at + MESSAGE_HEADER]!, attributes })
    at += aligned(size)
  }
  return messages
}
