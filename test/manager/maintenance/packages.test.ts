// `shoal swarm upgrade --package` on the simulated cluster.
import {
  MaintenanceOperation,
  MaintenanceState,
  OperationState,
  type StartMaintenanceRequest,
  UpgradePackage,
} from '#proto'
import { ROLLBACK, testOn, upgradeTo } from './script.js'

const { OPERATION_COMPLETED: COMPLETED, OPERATION_PAUSED: PAUSED } = OperationState
const AMD64 = UpgradePackage.create({
  name: 'my dir/a.deb',
  digest: 'sha256:a',
  version: '0.2.1',
  architecture: 'amd64',
})
const ARM64 = { ...AMD64, name: 'b.deb', digest: 'sha256:b', architecture: 'arm64' }
const install = (...packages: UpgradePackage[]): StartMaintenanceRequest => ({ ...upgradeTo('0.2.1'), packages })

testOn(
  'm1 m2 m3 w1',
  'with a new leader after every change, each node gets the package for its architecture',
  async (t, c) => {
    await c.describe('w1', { platform: { ...c.node('w1').description!.platform!, architecture: 'aarch64' } })
    for (const [request, message] of [
      [
        install(AMD64),
        /a\.deb is for amd64, but the architecture of w1 is arm64: add --package shoal_0\.2\.1_arm64\.deb$/,
      ],
      [install(AMD64, { ...ARM64, version: '0.2.2' }), /^b\.deb has version 0\.2\.2, not 0\.2\.1/],
      [install(AMD64, { ...ARM64, architecture: 'amd64' }), /are both for amd64/],
    ] as const)
      await t.throwsAsync(c.api.start(request), { message })
    t.is((await c.api.status()).operation, null)

    t.is(await c.run(install(AMD64, ARM64), { hasElections: true }), COMPLETED)
    t.deepEqual(c.did('install'), ['m2', 'm3', 'm1', 'w1'])
    t.deepEqual(
      c.sim.hosts.map((host) => host.upload),
      ['sha256:a', 'sha256:a', 'sha256:a', 'sha256:b'],
    )
    t.is(await c.run(ROLLBACK), COMPLETED)
    t.deepEqual(c.versions(), Array(4).fill('0.2.0'))
  },
)

testOn('m1 w1', 'a paused upgrade names its files, and only the same content repeats a running one', async (t, c) => {
  c.failures.set('download w1', 'the disk is full')
  t.is(await c.run(install(AMD64)), PAUSED)
  t.deepEqual(c.did('install'), [])
  t.is(c.operation.command, "shoal swarm upgrade --package 'my dir/a.deb'")
  c.failures.clear()
  const { id } = await c.api.start(install(AMD64))
  t.is((await c.api.start(install({ ...AMD64, name: 'moved.deb' }))).id, id)
  for (const other of [install({ ...AMD64, digest: 'sha256:c' }), upgradeTo('0.2.1')])
    await t.throwsAsync(c.api.start(other), { message: /is in progress/ })
  t.is(await c.finish(), COMPLETED)
})

testOn('m1 w1', 'with only manual steps, the packages have to fit at least one node', async (t, c) => {
  for (const name of ['m1', 'w1']) await c.reportMaintenance(name, { upgradeUnsupported: 'no systemd' })
  await t.throwsAsync(c.api.start(install(ARM64)), { message: /architecture of m1, w1 is amd64: add --package/ })
  await c.describe('w1', { platform: { ...c.node('w1').description!.platform!, architecture: 'aarch64' } })
  t.deepEqual((await c.api.plan(install(ARM64))).blockers, [])
})

/** A running upgrade as 0.4.0 encodes it: m1 has downloaded its packages, and w1 has not. */
const STORED_BY_0_4_0 =
  'CgNvbGQiBTAuMi4xQhgKAm0xEgJtMRgCIgUwLjIuMCoFMC4yLjFCFgoCdzESAncxIgUwLjIuMCoFMC4yLjFSGXNob2FsIHN3YXJtIHVwZ3JhZGUgMC4yLjE='

testOn('m1 w1', 'an upgrade that 0.4.0 has stored continues from the apt sources', async (t, c) => {
  const stored = MaintenanceOperation.decode(Buffer.from(STORED_BY_0_4_0, 'base64'))
  const steps = stored.steps.map((step) => ({ ...step, nodeId: c.node(step.hostname).id }))
  const maintenance = MaintenanceState.create({ operation: { ...stored, steps } })
  await c.store.update((tx) => tx.update('cluster', { ...tx.cluster()!, maintenance }))
  t.is((await c.api.start(upgradeTo('0.2.1'))).id, stored.id)
  t.is(await c.finish(), COMPLETED)
  t.deepEqual(c.actions, ['download w1', 'install m1', 'install w1'])
  t.like(c.host('w1'), { version: '0.2.1', upload: null })
})
