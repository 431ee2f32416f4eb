// What the soaks of upgrades share: their output, and waits for the cluster.
import assert from 'node:assert/strict'
import { clock, type LabHost, until } from '../integration/support.js'
import { type Cluster, WAIT_S } from './cluster.js'

const startMs = clock.monotonic()
export const report = (text: string): void =>
  console.log(`${Math.round((clock.monotonic() - startMs) / 1000)} s: ${text}`)

export const failed: string[] = []
/** The soak continues after a failed check, so that one run shows all failures. */
export async function check(what: string, action: () => Promise<unknown>): Promise<void> {
  try {
    await action()
    report(`ok: ${what}`)
  } catch (e) {
    report(`FAILED: ${what}: ${(e as Error).message}`)
    failed.push(what)
  }
}

/** Waits until `node ls` shows the host with this build's version, and all nodes as ready. */
export async function waitUntilUpgraded(c: Cluster, host: LabHost, version: string): Promise<void> {
  await until(`${host.name} is ready with ${version}`, WAIT_S, async () => {
    const list = await c.shoal('node ls --format {{.Hostname}},{{.Status}},{{.ManagerStatus}},{{.EngineVersion}}')
    assert.doesNotMatch(list, /Down|Unknown|Unreachable/)
    return list.split('\n').some((row) => row.startsWith(`${host.name},`) && row.endsWith(`+shoal${version}`))
  })
}

export async function waitUntilHealthy(c: Cluster): Promise<void> {
  await until('the cluster reports no problem', WAIT_S, async () => {
    assert.deepEqual((await c.get<{ Problems: unknown[] }>('/shoal/status')).Problems, [])
    return true
  })
}
