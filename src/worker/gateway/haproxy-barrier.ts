// The parts of HAProxy's configuration that keep the response to a write (docs/internals/barriers.md, "The gateway"). Pure.
import type { BarrierTarget } from '#proto'
import type { AnnouncedTarget, BarrierTicket } from '../barriers/index.js'
import { NO_BARRIER, ROUTES_MAP, routeField } from './haproxy-maps.js'

/**
 * The daemon's socket. It gets the lines `WAITED_MS TICKETS` and `COUNT` for a batch of responses. It answers `wait` until
 * it answers `pass`, `fail`, or `pass AGE_MS` if only the requests pass that were at most that old at the question.
 */
export const BARRIER_SOCKET = 'barrier.sock'
/** The file that the daemon rewrites for as long as it decides about the responses. */
export const ANNOUNCEMENT_FILE = 'barrier.announcement'

/** The methods that are safe by IANA's HTTP Method Registry. */
export const SAFE_METHODS = 'GET HEAD OPTIONS PRI PROPFIND QUERY REPORT SEARCH TRACE'

/** Returns the tickets of a service's requests as a field of the routes' map; undefined if its responses never wait. */
export function ticketsText(targets: readonly BarrierTarget[], serviceId: string): string | undefined {
  const own = targets.filter(({ serviceIds }) => serviceIds.includes(serviceId))
  return own.map((t) => `${t.volumeId}.${t.generation}.${t.isArmed ? 'armed' : 'unarmed'}`).join('+') || undefined
}

export const parseTickets = (text: string): BarrierTicket[] =>
  text.split('+').map((ticket) => ({ volumeId: ticket.split('.')[0]!, generation: Number(ticket.split('.')[1]) }))

/**
 * The announcement: the time of CLOCK_MONOTONIC, and `VOLUME:FAILED_GENERATION` for each volume. An armed one also has
 * `VOLUME=LEASE`, with its lease only if this node is its home, and followed by ` waivable` if it is.
 */
export function announcementText(targets: readonly AnnouncedTarget[], timeMs: number): string {
  const lines = targets.flatMap(({ volumeId, failedGeneration, isArmed, isHome, leaseId, isWaivable }) => [
    `${volumeId}:${failedGeneration}`,
    ...(isArmed ? [`${volumeId}=${isHome ? leaseId : ''}${isWaivable ? ' waivable' : ''}`] : []),
  ])
  return [timeMs, ...lines, ''].join('\n')
}

const IS_WRITE = '{ var(txn.tickets) -m found }'
const HAS_NONE = `{ var(txn.tickets) -m str ${NO_BARRIER} }`
const WAITS = `${IS_WRITE} !${HAS_NONE} { status 200:399 }`

/** The rules of a frontend that has found the request's route. */
export const WRITE_RULES: readonly string[] = [
  '.if feature(LUA)',
  `http-request set-var(txn.tickets) ${routeField('tickets')} unless { method ${SAFE_METHODS} }`,
  // These versions end an aborted stream of HTTP/2 as if it were complete.
  '.if version_before(3.2)',
  `http-request set-var(txn.lacks_reset) bool(true) if ${IS_WRITE}`,
  '.endif',
  `http-request lua.admit_write if ${IS_WRITE}`,
  // HAProxy goes on with the next rule after it has aborted an action.
  `http-request deny deny_status 503 if ${IS_WRITE} !{ var(txn.is_admitted) -m found }`,
  '.endif',
]

/** The rules of each route's backend. */
export const BARRIER_RULES: readonly string[] = [
  // With that option, HAProxy aborts an action that waits when a connection is closed.
  'no option abortonclose',
  '.if feature(LUA)',
  // The kernel would keep each part of a filtered stream for 200 ms.
  'option http-no-delay',
  'filter lua.barrier_end',
  // The route may have got its barriers while the request was running.
  `http-response set-var(txn.tickets) ${routeField('tickets', `var(txn.domain),concat(,txn.path,/),map_beg(${ROUTES_MAP})`)} if ${HAS_NONE}`,
  `http-response lua.barrier if ${WAITS}`,
  `http-response deny deny_status 504 if ${WAITS} !{ var(txn.may_pass) -m found }`,
  '.endif',
]
