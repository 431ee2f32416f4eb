import { readFile } from 'node:fs/promises'
import { endianness } from 'node:os'
import type { Task } from '#proto'
import type { Clock } from '../../common/index.js'
import { DRAIN_DEFAULT_MS, DRAIN_POLL_MS } from './options.js'

/** ESTABLISHED, SYN_RECV, and FIN_WAIT1, in which the end of a response may not have been sent yet. */
const OPEN_STATES = new Set(['01', '03', '04'])

/**
 * Waits until gateways have no connection to a stopping task, for at most its stop grace period. They send it no new
 * requests, and close their connections as the open ones end. Counting here needs no message from any gateway.
 *
 * @param pid a process of the task's container
 */
export async function drainTask(
  task: Task,
  pid: number,
  { clock, signal }: { readonly clock: Clock; readonly signal: AbortSignal },
): Promise<void> {
  const address = task.networks.find((n) => n.network?.spec?.gateway)?.addresses[0]?.split('/')[0]
  if (!address || pid === 0) return
  const grace = task.spec?.container?.stopGracePeriod ?? null
  const deadlineMs = clock.monotonic() + (grace === null ? DRAIN_DEFAULT_MS : grace / 1e6)
  while (clock.monotonic() < deadlineMs) {
    // The files are gone if the process has exited.
    const read = (file: string): Promise<string> => readFile(`/proc/${pid}/net/${file}`, 'utf8').catch(() => '')
    if (!hasConnections((await read('tcp')) + (await read('tcp6')), address)) return
    await clock.sleep(DRAIN_POLL_MS, signal)
  }
}

/** Whether a list such as /proc/net/tcp has an open connection from another host to the IPv4 address. Pure. */
export function hasConnections(list: string, address: string): boolean {
  const bytes = Buffer.from(address.split('.').map(Number))
  const own = `${(endianness() === 'LE' ? bytes.reverse() : bytes).toString('hex').toUpperCase()}:`
  return list.split('\n').some((line) => {
    const [, local = '', remote = '', state = ''] = line.trim().split(/\s+/)
    return OPEN_STATES.has(state) && local.includes(own) && !remote.includes(own)
  })
}
