import { hash } from 'node:crypto'
import { statSync } from 'node:fs'
import { hostname } from 'node:os'

/** The digests that identify a checkout. */
export interface CheckoutOrigin {
  readonly origin: string
  /** The form that 0.5.0 has stored, with the host name. */
  readonly formerOrigin: string
}

/** Identifies a checkout by its directory's inode and birth time. A laptop's host name can change with its network. */
export function checkoutOrigin(directory: string): CheckoutOrigin {
  const { ino, birthtimeMs } = statSync(directory)
  const digest = (text: string): string => hash('sha256', text)
  const formerOrigin = digest(`${hostname()} ${ino} ${birthtimeMs}`)
  // Without a birth time, two machines may well have the same inode number.
  return { origin: birthtimeMs > 0 ? digest(`${ino} ${birthtimeMs}`) : formerOrigin, formerOrigin }
}
