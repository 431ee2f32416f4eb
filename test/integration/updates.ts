// Requests that never pause, through the mesh and to a virtual address, while their service is updated and its node drained.
import { writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import type { LoadResult } from './http-load.js'
import { docker, type Lab, type LabHost, ok, type Result, running, until } from './support.js'

const here = dirname(fileURLToPath(import.meta.url))
export const SHOAL = join(here, '../../../bin/shoal')
const PROGRAM = join(here, 'http-load.js')
export const shoal = (h: LabHost, ...args: string[]): Promise<Result> => docker(h, args, { docker: SHOAL })

/** Node and the program are this machine's own, whatever the image has. */
const HOST_ROOT = ['--mount', 'type=bind,source=/,target=/host,readonly']
const program = (...args: string[]): string[] => ['chroot', '/host', process.execPath, PROGRAM, ...args]

/** A service `web` of one task on the workers, published at 8080 and in network `front`. */
export async function serveWeb(l: Lab, m1: LabHost, image: string): Promise<void> {
  await ok(m1, 'network', 'create', '-d', 'overlay', '--attachable', 'front')
  await ok(
    ...([m1, 'service', 'create', '-d', '--name', 'web', '--network', 'front', '-p', '8080:80'] as const),
    ...['--constraint', 'node.role==worker', '--update-order', 'start-first', '--update-monitor', '0s'],
    ...['--health-cmd', 'wget -qO- http://127.0.0.1/', '--health-interval', '300ms', '--health-retries', '200'],
    ...[...HOST_ROOT, image, ...program('serve', '80')],
  )
  await running(m1, 'web', 1, 60)
  await until('the mesh answers', 60, async () =>
    /served/.test(await l.inNetns(m1.netns, ['curl', '-fsS', `http://${m1.address}:8080/`])),
  )
}

let loads = 0

/** Clients on the first manager. The function ends them and tells what became of their requests, by where they asked. */
export async function load(l: Lab, m1: LabHost, image: string): Promise<() => Promise<Record<string, LoadResult>>> {
  const over = join(l.plan.dir, `over-${++loads}`)
  const vips = JSON.parse(await ok(m1, 'service', 'inspect', '-f', '{{json .Endpoint.VirtualIPs}}', 'web')) as {
    NetworkID: string
    Addr: string
  }[]
  const front = await ok(m1, 'network', 'inspect', '-f', '{{.Id}}', 'front')
  const vip = vips.find((v) => v.NetworkID === front)!.Addr.split('/')[0]!
  const client = [
    'run',
    '--rm',
    '--network',
    'front',
    '-v',
    '/:/host:ro',
    image,
    ...program('ask', `http://${vip}/`, over),
  ]
  const inside = docker(m1, client, { timeoutMs: 400_000 })
  const outside = l.inNetns(m1.netns, [process.execPath, PROGRAM, 'ask', `http://${m1.address}:8080/`, over])
  for (const run of [inside, outside]) run.catch(() => {}) // told at the end
  return async () => {
    writeFileSync(over, '')
    const [a, b] = await Promise.all([inside, outside])
    if (a.status !== 0) throw new Error(`the client container: ${a.status}: ${a.stderr}`)
    return { 'virtual address': JSON.parse(a.stdout) as LoadResult, mesh: JSON.parse(b) as LoadResult }
  }
}

/** All that was lost, for people. */
export const lostOf = (results: Record<string, LoadResult>): string[] =>
  Object.entries(results).flatMap(([where, { lost }]) => lost.map((line) => `${where}: ${line}`))

export async function drainAway(m1: LabHost): Promise<Result> {
  const [task] = await running(m1, 'web', 1, 60)
  const node = task!.NodeID
  const drained = await shoal(
    m1,
    ...['node', 'update', '--availability', 'drain', '--order', 'start-first', '--wait', node],
  )
  await ok(m1, 'node', 'update', '--availability', 'active', node)
  return drained
}
