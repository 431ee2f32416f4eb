import { randomBytes } from 'node:crypto'

declare const brand: unique symbol
type Branded<B extends string> = string & { readonly [brand]?: B }

/** The id of a node. Each kind of id has its own type, so that one cannot be passed for another. */
export type NodeId = Branded<'node'>
/** The id of a service. */
export type ServiceId = Branded<'service'>
/** The id of a task. */
export type TaskId = Branded<'task'>
/** The id of a network. */
export type NetworkId = Branded<'network'>
/** The id of a container. */
export type ContainerId = Branded<'container'>

/**
 * A new id for a cluster object: 25 characters in base 36 with 125 random bits, as moby's identity.NewID makes them.
 */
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
