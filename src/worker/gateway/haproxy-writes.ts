// The parts of HAProxy's configuration that answer 502 when a task closes its connection during a write
// (docs/internals/gateway.md, "Writes without a response"). Pure.
import { SAFE_METHODS } from './haproxy-barrier.js'
import { routeField } from './haproxy-maps.js'

const NEEDS_CONNECTION = `!{ method ${SAFE_METHODS} } { ${routeField('protocol')} -m str http }`

/**
 * The rules of each route's backend, which give a write a connection of its own. On a reused one, HAProxy takes the close
 * for the end of an idle connection: it logs nothing, and has the client send the request again. A connection with a type
 * of service is never shared. Older versions and h2c rely on the filter `lua.barrier_end`.
 */
export const WRITE_CONNECTION_RULES: readonly string[] = [
  '.if version_atleast(3.0)',
  `http-request set-bc-tos 0 if ${NEEDS_CONNECTION}`,
  `http-request set-header connection close if ${NEEDS_CONNECTION} !{ req.hdr(upgrade) -m found }`,
  '.endif',
]
