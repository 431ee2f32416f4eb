import { open } from 'node:fs/promises'
import { connect } from 'node:net'
import { unavailable } from '../../common/index.js'
import { COMMAND_TIMEOUT_MS } from './options.js'

const RESPONSE_BYTES_MAX = 64 * 1024 * 1024

/** Sends one command to a socket of HAProxy in the directory, and resolves with the response. */
export async function sendCommand(
  { dir, socket }: { readonly dir: string; readonly socket: string },
  { line, payload }: { readonly line: string; readonly payload?: string },
): Promise<string> {
  // The socket is reached through a descriptor, since its path may have at most 107 bytes.
  await using handle = await open(dir, 'r')
  return await new Promise((resolve, reject) => {
    const connection = connect(`/proc/self/fd/${handle.fd}/${socket}`)
    let response = ''
    const fail = (why: string): void => void connection.destroy(unavailable('proxySocket', `HAProxy ${why}`))
    connection.setEncoding('latin1').setTimeout(COMMAND_TIMEOUT_MS, () => fail('does not respond on its socket'))
    connection.on('data', (text: string) => {
      response += text
      if (response.length > RESPONSE_BYTES_MAX) fail('sent too long a response')
    })
    connection.on('error', reject).on('close', () => resolve(response))
    // An empty line ends a payload.
    connection.end(payload === undefined ? `${line}\n` : `${line} <<\n${payload.trim()}\n\n`)
  })
}

/** The counters of one backend since its process started. */
export interface BackendStats {
  /**
   * The number of responses by class of status, such as "2xx". HAProxy's own errors, such as 503 without a ready task,
   * are included.
   */
  readonly responses: Readonly<Record<string, number>>
  /** The number of failed connects and, in the next field, of invalid or aborted responses. */
  readonly connectErrors: number
  readonly responseErrors: number
  /** The mean time until the response headers, of the last 1,024 requests. */
  readonly responseMs: number
  readonly readyServers: number
}

/** A row of `show stat`. */
export interface StatsRow extends BackendStats {
  /** The requests that have no final response so far, or whose response the server has aborted. */
  readonly unanswered: number
  /** The requests in progress. */
  readonly active: number
  /** The requests that have been sent to it. */
  readonly requests: number
  /** The IPv4 address of a server; "" for a backend. */
  readonly address: string
}

/** Parses the CSV of `show stat`, by BACKEND or BACKEND/SERVER. Pure. */
export function parseStats(csv: string): Map<string, StatsRow> {
  const [header = '', ...rows] = csv.trim().split('\n')
  const columns = new Map(header.split(',').map((name, i) => [name, i]))
  return new Map(
    rows.map((row) => {
      const fields = row.split(',')
      const value = (name: string): number => Number(fields[columns.get(name) ?? -1]) || 0
      const classes = ['1xx', '2xx', '3xx', '4xx', '5xx']
      const answered = classes.slice(1).reduce((sum, c) => sum + value(`hrsp_${c}`), 0)
      const stats: StatsRow = {
        responses: Object.fromEntries(classes.map((c) => [c, value(`hrsp_${c}`)])),
        connectErrors: value('econ'),
        responseErrors: value('eresp'),
        responseMs: value('rtime'),
        readyServers: value('act'),
        unanswered: value('stot') - answered + value('srv_abrt'),
        active: value('scur'),
        requests: value('stot'),
        address: fields[columns.get('addr') ?? -1]?.split(':')[0] ?? '',
      }
      return [fields[1] === 'BACKEND' ? fields[0]! : `${fields[0]}/${fields[1]}`, stats]
    }),
  )
}
