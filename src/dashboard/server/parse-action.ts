import type { Action } from '../protocol.js'
import { HttpError } from './engine-calls.js'

interface Field {
  readonly expected: string
  readonly accepts: (value: unknown) => boolean
}

const matching = (expected: string, pattern: RegExp): Field => ({
  expected,
  accepts: (value) => typeof value === 'string' && pattern.test(value),
})

/** It becomes a segment of a path. */
export const ID_PATTERN = /^\w[\w.-]{0,255}$/

const ID = matching('an ID', ID_PATTERN)
const HOST = matching('the name of a host', ID_PATTERN)
const BOOLEAN: Field = { expected: 'true or false', accepts: (value) => typeof value === 'boolean' }

const FIELDS: Readonly<Record<Action['type'], Readonly<Record<string, Field>>>> = {
  scale: {
    serviceId: ID,
    replicas: { expected: 'a whole number of 0 or more', accepts: (n) => Number.isSafeInteger(n) && Number(n) >= 0 },
  },
  'update-image': {
    serviceId: ID,
    image: matching('an image reference such as nginx:1.27', /^(?!.*\/\.)[\w[][\w.:/@+[\]-]{0,511}$/),
  },
  rollback: { serviceId: ID },
  restart: { serviceId: ID },
  availability: { nodeId: ID, availability: matching('active, pause or drain', /^(active|pause|drain)$/) },
  rebalance: { isDryRun: BOOLEAN },
  'lab-power': { host: HOST, isOn: BOOLEAN },
  'lab-partition': { from: HOST, to: { ...HOST, accepts: (value) => value === undefined || HOST.accepts(value) } },
  'lab-heal': {},
}

/** Reads the body of `POST /api/actions`. @throws HttpError 400 */
export function parseAction(body: string): Action {
  let parsed: unknown
  try {
    parsed = JSON.parse(body)
  } catch {
    throw new HttpError(400, 'the action is not valid JSON')
  }
  const { type, ...given } = (parsed ?? {}) as Record<string, unknown>
  if (typeof type !== 'string' || !Object.hasOwn(FIELDS, type))
    throw new HttpError(400, `unknown action ${JSON.stringify(type)}: use ${Object.keys(FIELDS).join(', ')}`)
  const fields = FIELDS[type as Action['type']]
  const unknown = Object.keys(given).find((name) => !Object.hasOwn(fields, name))
  if (unknown !== undefined) throw new HttpError(400, `action ${type} has no field ${JSON.stringify(unknown)}`)
  for (const [name, { accepts, expected }] of Object.entries(fields))
    if (!accepts(given[name]))
      throw new HttpError(400, `invalid ${name} ${JSON.stringify(given[name])}: use ${expected}`)
  return parsed as Action
}
