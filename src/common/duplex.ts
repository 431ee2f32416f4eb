import { Duplex, type Readable, type Writable } from 'node:stream'

/** Combines two streams into one. Node.js documents this form of `Duplex.from`, but its types have it only for web streams. */
export const duplexOf = (pair: { readonly readable: Readable; readonly writable: Writable }): Duplex =>
  Duplex.from(pair as never)
