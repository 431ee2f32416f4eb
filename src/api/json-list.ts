import { Readable } from 'node:stream'
import type { FastifyReply } from 'fastify'
import { type Clock, mapInSteps, runInSlices, stringifyJson } from '../common/index.js'

/** How many objects are converted for one chunk of a response. */
export const OBJECTS_PER_CHUNK = 500

/**
 * The response with a JSON array. A long one is converted in slices, and no faster than the client reads it, so that it
 * neither blocks the event loop nor is held in memory as a whole.
 */
export function jsonList<T>(
  reply: FastifyReply,
  clock: Clock,
  objects: readonly T[],
  convert: (object: T) => object,
): object[] | Readable {
  if (objects.length <= OBJECTS_PER_CHUNK) return objects.map((object) => convert(object))
  reply.type('application/json')
  return Readable.from(chunks(clock, objects, convert), { objectMode: false })
}

async function* chunks<T>(clock: Clock, objects: readonly T[], convert: (object: T) => object): AsyncGenerator<string> {
  for (let from = 0; from < objects.length; from += OBJECTS_PER_CHUNK) {
    const steps = mapInSteps(objects.slice(from, from + OBJECTS_PER_CHUNK), (object) => stringifyJson(convert(object)))
    yield `${from === 0 ? '[' : ','}${(await runInSlices(steps, { clock, isDeferred: true })).join(',')}`
  }
  yield ']\n'
}
