// The application on a lab. A write is a file that has its ID as the name.
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { call, type LabHost } from '../support.js'
import type { Contents, Release } from './driver.js'

/** Prints one line with each volume's directory and files. */
const LIST = 'cd /data && echo * */*'

/** The stack file of a release. Each task begins by appending what it finds to the stack's file in `journalDir`. */
export function stackFile(
  stack: string,
  release: Release,
  { image, journalDir }: { readonly image: string; readonly journalDir: string },
): string {
  // The host's network takes less CPU time than an overlay, but a task on it cannot be fenced.
  const isFenced = Object.values(release.volumes).some((labels) => 'shoal.failover.max-loss' in labels)
  const service = (volumes: readonly string[]): object => ({
    image,
    command: ['sh', '-c', `${LIST} >>/journal/${stack} && : >/tmp/started && exec sleep 86400`],
    environment: { VERSION: String(release.version) },
    stop_signal: 'SIGKILL',
    volumes: [`${journalDir}:/journal`, ...volumes.map((volume) => `${volume}:/data/${stack}_${volume}`)],
    deploy: {
      placement: { constraints: release.needsWorker ? ['node.role==worker'] : [] },
      update_config: { monitor: '1ms' },
      restart_policy: { delay: '1s' },
    },
    ...(!isFenced && { networks: ['host'] }),
  })
  return JSON.stringify({
    services: Object.fromEntries(Object.entries(release.services).map(([name, volumes]) => [name, service(volumes)])),
    volumes: Object.fromEntries(Object.entries(release.volumes).map(([name, labels]) => [name, { labels }])),
    ...(!isFenced && { networks: { host: { external: true } } }),
  })
}

/** What the stack's tasks have found when they started. */
export function readStarts(journalDir: string, stack: string): Contents[] {
  const file = join(journalDir, stack)
  return existsSync(file) ? readFileSync(file, 'utf8').split('\n').slice(0, -1).map(parseListing) : []
}

/** Writes and flushes a file in each volume of a container. Returns their contents, or null if that has failed. */
export async function writeInContainer(host: LabHost, container: string, id: number): Promise<Contents | null> {
  const write = `for d in /data/*; do echo ${id} >$d/${id}; done; sync /data/*/${id} /data/*`
  const body = { Cmd: ['sh', '-ec', `[ -e /tmp/started ]; ${write}; ${LIST} ok`], AttachStdout: true, Tty: true }
  try {
    const { Id } = await call<{ Id: string }>(host.socket, 'POST', `/containers/${container}/exec`, { body })
    const output = await call<string | null>(host.socket, 'POST', `/exec/${Id}/start`, { body: { Tty: true } })
    const listing = /^(.*) ok\s*$/.exec(output ?? '')?.[1]
    return listing ? parseListing(listing) : null
  } catch {
    // The container has stopped, or its host is off.
    return null
  }
}

function parseListing(line: string): Contents {
  const contents: Record<string, number[]> = {}
  for (const path of line.split(' ').filter((word) => word !== '*/*')) {
    const [volume = '', file] = path.split('/')
    contents[volume] ??= []
    if (file) contents[volume].push(Number(file))
  }
  return contents
}
