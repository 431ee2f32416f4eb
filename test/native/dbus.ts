// D-Bus's wire format, in the little-endian form, as far as systemd's calls need it.
export type Value = string | number | bigint | boolean | readonly Value[]

const SIZES: Record<string, number> = { y: 1, b: 4, u: 4, i: 4, t: 8, s: 4, o: 4, g: 1, v: 1, a: 4, '(': 8 }

/** The first complete type of a signature. */
function firstType(signature: string): string {
  if (signature[0] === 'a') return `a${firstType(signature.slice(1))}`
  if (signature[0] !== '(') return signature[0]!
  let at = 1
  while (signature[at] !== ')') at += firstType(signature.slice(at)).length
  return signature.slice(0, at + 1)
}

function* typesOf(signature: string): Generator<string> {
  for (let rest = signature; rest !== '';) {
    const type = firstType(rest)
    yield type
    rest = rest.slice(type.length)
  }
}

export class Reader {
  constructor(
    readonly bytes: Buffer,
    public at = 0,
  ) {}

  all(signature: string): Value[] {
    return [...typesOf(signature)].map((type) => this.one(type))
  }

  one(type: string): Value {
    this.align(SIZES[type[0]!]!)
    switch (type[0]) {
      case 'y':
        return this.bytes.readUInt8(this.take(1))
      case 'b':
        return this.bytes.readUInt32LE(this.take(4)) === 1
      case 'u':
        return this.bytes.readUInt32LE(this.take(4))
      case 'i':
        return this.bytes.readInt32LE(this.take(4))
      case 't':
        return this.bytes.readBigUInt64LE(this.take(8))
      case 'g':
        return this.text(this.bytes.readUInt8(this.take(1)))
      case 'v':
        return this.one(this.text(this.bytes.readUInt8(this.take(1))))
      case '(':
        return this.all(type.slice(1, -1))
      case 'a': {
        const length = this.bytes.readUInt32LE(this.take(4))
        this.align(SIZES[type[1]!]!)
        const end = this.at + length
        const list: Value[] = []
        while (this.at < end) list.push(this.one(type.slice(1)))
        return list
      }
      default:
        return this.text(this.bytes.readUInt32LE(this.take(4)))
    }
  }

  align(size: number): void {
    this.at = Math.ceil(this.at / size) * size
  }
  private take(n: number): number {
    this.at += n
    return this.at - n
  }
  private text(n: number): string {
    return this.bytes.toString('utf8', this.take(n + 1), this.at - 1)
  }
}

export class Writer {
  bytes = Buffer.alloc(0)
  add(type: 'y' | 'u' | 's' | 'g' | 'v', value: string | number): this {
    const size = SIZES[type]!
    const pad = Buffer.alloc((size - (this.bytes.length % size)) % size)
    const number = (n: number): Buffer => {
      const b = Buffer.alloc(4)
      b.writeUInt32LE(n)
      return b
    }
    let parts: Buffer[]
    if (type === 'y') parts = [Buffer.from([Number(value)])]
    else if (type === 'u') parts = [number(Number(value))]
    else if (type === 's') parts = [number(Buffer.byteLength(String(value))), Buffer.from(`${value}\0`)]
    else parts = [Buffer.from([String(value).length]), Buffer.from(`${value}\0`)]
    this.bytes = Buffer.concat([this.bytes, pad, ...parts])
    return this
  }
  align(): this {
    this.bytes = Buffer.concat([this.bytes, Buffer.alloc((8 - (this.bytes.length % 8)) % 8)])
    return this
  }
}

export const FIELDS = { path: 1, interface: 2, member: 3, error: 4, replyTo: 5, signature: 8 } as const

/** Number, type and value. */
export type Field = readonly [number, string, string | number]

export function message(type: number, serial: number, fields: readonly Field[], body: Buffer): Buffer {
  const list = new Writer()
  for (const [code, kind, value] of fields) {
    list.align().add('y', code).add('g', kind)
    list.add(kind === 'u' ? 'u' : kind === 'g' ? 'g' : 's', value)
  }
  const head = Buffer.alloc(16)
  head.write('l')
  head.writeUInt8(type, 1)
  head.writeUInt8(1, 3)
  head.writeUInt32LE(body.length, 4)
  head.writeUInt32LE(serial, 8)
  head.writeUInt32LE(list.bytes.length, 12)
  return Buffer.concat([head, list.align().bytes, body])
}
