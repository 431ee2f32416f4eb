const [VARINT, FIXED64, BYTES, FIXED32] = [0, 1, 2, 5]

/** A protobuf message without a schema. The reader needs a dozen fields of SwarmKit's and etcd's messages. */
export class Message {
  readonly #numbers = new Map<number, number>()
  readonly #bytes = new Map<number, Buffer[]>()

  /** @throws Error if the data is no message. The error never quotes it. */
  constructor(data: Buffer) {
    let at = 0
    const varint = (): number => {
      for (let value = 0, shift = 0; shift < 70 && at < data.length; shift += 7) {
        const byte = data[at++]!
        value += (byte & 0x7f) * 2 ** shift
        if (byte < 0x80) return value
      }
      throw new Error('invalid varint')
    }
    while (at < data.length) {
      const tag = varint()
      const [field, type] = [Math.floor(tag / 8), tag % 8]
      if (type === VARINT) {
        this.#numbers.set(field, varint())
        continue
      }
      const length = type === BYTES ? varint() : type === FIXED64 ? 8 : type === FIXED32 ? 4 : -1
      if (length < 0 || at + length > data.length) throw new Error('invalid field')
      this.#bytes.getOrInsert(field, []).push(data.subarray(at, at + length))
      at += length
    }
  }

  number = (field: number): number => this.#numbers.get(field) ?? 0
  bytes = (field: number): Buffer => this.#bytes.get(field)?.at(-1) ?? Buffer.alloc(0)
  message = (field: number): Message => new Message(this.bytes(field))
  messages = (field: number): Message[] => (this.#bytes.get(field) ?? []).map((data) => new Message(data))
}
