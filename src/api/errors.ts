import { STACK_BUSY, STACK_BUSY_STATUS } from '../common/api/deployment.js'
import { type ErrorKind, isOutOfSpace, redactSecrets, ShoalError, unavailable } from '../common/index.js'

const STATUS: Record<ErrorKind, number> = {
  notFound: 404,
  invalid: 400,
  conflict: 409,
  unavailable: 503,
  forbidden: 403,
  unauthorized: 401,
  unimplemented: 501,
  notModified: 304,
  cancelled: 499,
  internal: 500,
}

/**
 * The message about an update of an object that was changed meanwhile. Docker has no status of its own for it: the
 * error of its store is passed on as an unknown one. Clients that try again (docker-py, the compose plugin, Terraform)
 * look for this text.
 */
const OUT_OF_SEQUENCE = 'rpc error: code = Unknown desc = update out of sequence'
const isOutOfSequence = (caught: unknown): boolean => caught instanceof ShoalError && caught.code === 'outOfSequence'

/** The one place where an error becomes an HTTP status. */
export function httpStatus(caught: unknown): number {
  if (isOutOfSequence(caught)) return 500
  if (caught instanceof ShoalError) return caught.code === STACK_BUSY ? STACK_BUSY_STATUS : STATUS[caught.kind]
  const status = (caught as { statusCode?: unknown })?.statusCode
  // For dockerd's clients, an unknown media type is like any other bad request.
  if (status === 415) return 400
  return typeof status === 'number' && status >= 400 ? status : 500
}

/** Body of every error answer of the Engine API. */
export const errorBody = (caught: unknown): { message: string } => ({
  message: isOutOfSequence(caught)
    ? OUT_OF_SEQUENCE
    : redactSecrets(caught instanceof Error ? caught.message : String(caught)),
})

declare module 'fastify' {
  interface FastifyInstance {
    /** Maps an error to the one sent to the client: `explainDiskFull` for this daemon's data root. */
    explained(caught: unknown): unknown
  }
}

/**
 * If the error was caused by a lack of space, says where space is needed, and what to do. Other errors are returned
 * unchanged.
 */
export function explainDiskFull(caught: unknown, dataRoot: string): unknown {
  if (!isOutOfSpace(caught) || (caught instanceof ShoalError && caught.code === 'diskFull')) return caught
  const path = pathOf(caught) ?? dataRoot
  const message = chainOf(caught).find((e) => /space|quota/i.test(e.message))?.message ?? (caught as Error).message
  return unavailable(
    'diskFull',
    `no space left on device at ${path}: ${message}; free space there: remove containers, images and volumes that are not needed (docker system prune), or enlarge the disk`,
    { path },
    { cause: caught },
  )
}

function pathOf(caught: unknown): string | null {
  for (const e of chainOf(caught)) {
    const path = e instanceof ShoalError ? e.fields.path : (e as NodeJS.ErrnoException).path
    if (typeof path === 'string' && path.startsWith('/')) return path
  }
  return null
}

/** An error and its causes. */
const chainOf = (caught: unknown): Error[] => (caught instanceof Error ? [caught, ...chainOf(caught.cause)] : [])
