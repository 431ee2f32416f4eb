import { randomBytes } from 'node:crypto'

/** A new swarm object id: 25 characters in base 36 with 125 random bits, like moby's identity.NewID. */
export function newObjectId(): string {
  const bits = BigInt(`0x${randomBytes(17).toString('hex')}`) >> 11n
  return bits.toString(36).padStart(25, '0').slice(-25)
}

/** A new id for a container, exec or local network: 64 lower-case hexadecimal digits, as in the Engine API. */
export const newHexId = (): string => randomBytes(32).toString('hex')

/** The first 12 digits, which the docker command shows. */
export const shortId = (id: string): string => id.replace(/^sha256:/, '').slice(0, 12)

/** Whether `id` has the form of a swarm object's id. */
export const isObjectId = (id: string): boolean => /^[0-9a-z]{25}$/.test(id)
