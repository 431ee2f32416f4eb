// The calls of Docker's LogDriver protocol.
import { execFile } from 'node:child_process'
import { mkdir } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { promisify } from 'node:util'
import { newHexId, ShoalError } from '../../common/index.js'
import type { PluginHandle } from '../../runtime/index.js'
import type { Container } from '../container/container.js'
import type { LogEntry, LogQuery } from '../contract.js'
import { parseTime } from './entry.js'
import { decodeEntries } from './plugin-entries.js'
import { logInfo } from './tag.js'

/** Where a plugin finds its FIFOs, in its own file system. */
const FIFO_DIR = '/run/docker/logging'
const START_TIMEOUT_MS = 15_000
const STOP_TIMEOUT_MS = 5_000
/** How long a plugin may send nothing, unless the output of a running container is followed. */
const READ_TIMEOUT_MS = 15_000
/** Go's zero time, which means no limit. */
const NO_TIME = '0001-01-01T00:00:00Z'

/** Creates a FIFO that the plugin can open. Returns its path on the host. */
export async function createFifo(plugin: PluginHandle): Promise<string> {
  const dir = await plugin.hostPath(FIFO_DIR)
  await mkdir(dir, { recursive: true, mode: 0o700 })
  const fifo = join(dir, newHexId())
  await promisify(execFile)('mkfifo', ['-m', '600', fifo])
  return fifo
}

const pluginPath = (fifo: string): string => join(FIFO_DIR, basename(fifo))

/** Whether the plugin implements ReadLogs. */
export async function canReadLogs({ client }: PluginHandle): Promise<boolean> {
  try {
    const { Cap } = await client.call('LogDriver.Capabilities', {}, { timeoutMs: START_TIMEOUT_MS, retry: true })
    return (Cap as { ReadLogs?: unknown } | null | undefined)?.ReadLogs === true
  } catch (caught) {
    if (ShoalError.from(caught).kind === 'unavailable') throw caught
    return false // the call is optional
  }
}

/** The FIFO must have a writer already: plugins wait for one before they respond. */
export async function startLogging({ client }: PluginHandle, fifo: string, { record }: Container): Promise<void> {
  const request = { File: pluginPath(fifo), Info: logInfo(record) }
  await client.call('LogDriver.StartLogging', request, { timeoutMs: START_TIMEOUT_MS })
}

/** The plugin discards what is still in the FIFO. */
export async function stopLogging({ client }: PluginHandle, fifo: string): Promise<void> {
  await client.call('LogDriver.StopLogging', { File: pluginPath(fifo) }, { timeoutMs: STOP_TIMEOUT_MS })
}

/** Reads a container's log from the plugin. */
export async function* readLogs(
  { client }: PluginHandle,
  container: Container,
  query: LogQuery,
  signal: AbortSignal,
): AsyncGenerator<LogEntry> {
  const { sinceMs, untilMs } = query
  const [Since, Until] = [sinceMs, untilMs].map((ms) => (ms === null ? NO_TIME : new Date(ms).toISOString()))
  const { live } = container
  const Follow = query.follow && live !== null
  const chunks = client.stream(
    'LogDriver.ReadLogs',
    { Info: logInfo(container.record), Config: { Since, Until, Tail: query.tail ?? -1, Follow } },
    { signal, idleTimeoutMs: READ_TIMEOUT_MS, mayBeIdle: () => Follow && container.live === live },
  )
  try {
    for await (const entry of decodeEntries(chunks)) {
      // Not every plugin filters by time.
      const ms = parseTime(entry.time)
      if (untilMs !== null && ms > untilMs) return
      if (query[entry.stream] && (sinceMs === null || ms >= sinceMs)) yield entry
    }
  } catch (caught) {
    // Nor does every plugin end its response when the container exits.
    if (!signal.aborted && !(Follow && ShoalError.from(caught).code === 'pluginTimeout')) throw caught
  }
}
