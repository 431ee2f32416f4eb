// Keeps the listening ports in the status of a running task up to date.
import type { ListeningPorts, Task } from '#proto'
import { type Clock, millisOf } from '../../common/index.js'
import { closedPort, PORT_TIMEOUT_MS } from '../../common/rules/listening.js'

/** How often the ports are read while one of the task's domains waits for its port, in ms. */
const CLOSED_POLL_MS = 500
/** How often they are read afterwards, in ms. A label can route a domain to another port without a new task. */
const OPEN_POLL_MS = 10_000
/** A task that has opened more ports than this reports none. Each new one is a Raft write. */
const PORTS_MAX = 64

/** The status field for these ports. */
export function listeningOf(ports: readonly number[] | null | undefined): ListeningPorts | null {
  const sorted = [...new Set(ports)].sort((a, b) => a - b)
  return ports && sorted.length <= PORTS_MAX ? { ports: sorted, isOverdue: false } : null
}

export interface PortWatchModules {
  readonly clock: Clock
  readonly signal: AbortSignal
  /** The task with its present status. */
  readonly task: () => Task
  readonly read: () => Promise<readonly number[] | null>
  readonly onChange: (listening: ListeningPorts | null) => void
}

/** Reports new ports, and that the task is overdue. Resolves if the task reports no ports. @throws the signal's reason */
export async function watchPorts({ clock, signal, task, read, onChange }: PortWatchModules): Promise<void> {
  while (task().status?.listening) {
    await clock.sleep(closedPort(task()) === undefined ? OPEN_POLL_MS : CLOSED_POLL_MS, signal)
    const found = await read()
    signal.throwIfAborted()
    const status = task().status!
    const listening = listeningOf(found && [...status.listening!.ports, ...found])
    const { seconds = 0, nanos = 0 } = status.timestamp ?? {}
    if (listening && clock.now() - millisOf(seconds, nanos) >= PORT_TIMEOUT_MS)
      listening.isOverdue = closedPort({ ...task(), status: { ...status, listening } }) !== undefined
    if (!isSameListening(listening, status.listening)) onChange(listening)
  }
}

/** Compares two reports of one task, whose ports only grow. */
export const isSameListening = (a: ListeningPorts | null, b: ListeningPorts | null): boolean =>
  a?.ports.length === b?.ports.length && a?.isOverdue === b?.isOverdue
