import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, statSync, utimesSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { MaintenanceAction, MaintenanceRequest, Node, NodeRole } from '#proto'
import { nullLogger } from '../../../src/common/index.js'
import type { JobStatus, MaintenanceHost } from '../../../src/worker/maintenance/contract.js'
import { MaintenanceAgent, PackageUploads, SystemdHost } from '../../../src/worker/maintenance/index.js'
import { FakeClock } from '../../manager/support/fake-clock.js'

const { MAINTENANCE_DOWNLOAD: DOWNLOAD, MAINTENANCE_INSTALL: INSTALL, MAINTENANCE_REBOOT: REBOOT } = MaintenanceAction

/** A host, and the daemons that run on it one after the other. */
class TestHost implements MaintenanceHost {
  readonly clock = new FakeClock()
  readonly calls: string[] = []
  dir = mkdtempSync(join(tmpdir(), 'shoal-maintenance-'))
  bootId = 'first'
  unsupported = ''
  job: JobStatus = { state: 'lost' }
  isReady = true
  isGateway = false
  agent!: MaintenanceAgent

  constructor(t: ExecutionContext) {
    const { dir } = this
    t.teardown(() => rmSync(dir, { recursive: true }))
  }

  detect = async () => ({
    bootId: this.bootId,
    upgradeUnsupported: this.unsupported,
    rebootUnsupported: this.unsupported,
  })
  rebootRequiredMs = async () => 5
  jobStatus = async () => this.job
  signalReady = async (version: string) => void this.calls.push(`ready ${version}`)
  reboot = async () => void this.calls.push('reboot')
  startJob: MaintenanceHost['startJob'] = async ({ action, version, rollbackVersion }) => {
    this.job = { state: 'running' }
    this.calls.push(`${action} ${version} ${rollbackVersion}`)
  }

  async startDaemon(version = '0.2.0'): Promise<void> {
    await this.agent?.stop()
    this.agent = new MaintenanceAgent(
      { dir: this.dir, version },
      {
        clock: this.clock,
        logger: nullLogger,
        host: this,
        uploads: new PackageUploads(join(this.dir, 'uploads'), this.clock),
        isReady: () => this.isReady,
        isLocked: () => false,
        isGateway: () => this.isGateway,
        swarmBackup: async () => [Buffer.from('the '), Buffer.from('state')],
      },
    )
    await this.agent.start()
  }

  async send(fields: Partial<MaintenanceRequest> | null, role: NodeRole = NodeRole.WORKER): Promise<void> {
    const request = { id: 'r1', version: '0.2.1', rollbackVersion: '0.2.0', bootId: 'first', ...fields }
    this.agent.handleNodeUpdate(Node.create({ role, maintenanceRequest: fields && MaintenanceRequest.create(request) }))
    await this.agent.idle()
  }

  async pass(seconds: number): Promise<void> {
    for (let i = 0; i < seconds; i++) {
      await this.clock.advance(1000)
      await this.agent.idle()
    }
  }
}

async function started(t: ExecutionContext, fields: Partial<TestHost> = {}): Promise<TestHost> {
  const host = Object.assign(new TestHost(t), fields)
  await host.startDaemon()
  return host
}

test('the next daemon signals the installation when it is ready, and reports the result', async (t) => {
  const host = await started(t)
  await host.send({ action: INSTALL })
  host.isReady = false
  await host.startDaemon('0.2.1')
  await host.send({ action: INSTALL })
  await host.pass(4)
  t.deepEqual(host.calls, ['install 0.2.1 0.2.0'])
  t.like(host.agent.status, { isBusy: true, result: null, version: '0.2.1' })
  host.isReady = true
  await host.pass(2)
  t.is(host.calls[1], 'ready 0.2.1')
  host.job = { state: 'ended', error: '' }
  await host.pass(2)
  host.job = { state: 'lost' }
  await host.startDaemon('0.2.1')
  await host.send({ action: INSTALL })
  t.like(host.agent.status, { isBusy: false, result: { requestId: 'r1', error: '' } })
  t.is(host.calls.length, 2)
})

test('an abandoned download does not make the node busy, and the next request waits for it', async (t) => {
  const host = await started(t)
  await host.send({ action: DOWNLOAD })
  await host.send(null)
  t.false(host.agent.status.isBusy)
  await host.send({ id: 'r2', action: DOWNLOAD, version: '0.2.2' })
  t.is(host.calls.length, 1)
  host.job = { state: 'ended', error: '' }
  await host.pass(2)
  t.deepEqual(host.calls, ['download 0.2.1 0.2.0', 'download 0.2.2 0.2.0'])
})

test('an installation that a power failure has interrupted is reported, and not repeated', async (t) => {
  const host = await started(t)
  await host.send({ action: INSTALL })
  host.job = { state: 'lost' }
  await host.startDaemon()
  await host.send({ action: INSTALL })
  t.regex(host.agent.status.result!.error, /interrupted.*dpkg --configure -a/)
  t.is(host.calls.length, 1)
})

test('anything but a version number, and an unknown action, is refused', async (t) => {
  const host = await started(t)
  const requests = [
    { version: '../shoal.deb' },
    { version: '-o x=y' },
    { rollbackVersion: '0.2.0 curl' },
    { action: 9 as MaintenanceAction },
  ]
  for (const [i, fields] of requests.entries()) {
    await host.send({ id: `r${i}`, action: INSTALL, ...fields })
    t.is(host.agent.status.result!.requestId, `r${i}`)
    t.regex(host.agent.status.result!.error, /^invalid version|does not know/)
  }
  t.deepEqual(host.calls, [])
})

test('a manager saves the state before it downloads, and removes the file as a worker', async (t) => {
  const host = await started(t)
  await host.send({ action: DOWNLOAD }, NodeRole.MANAGER)
  const file = join(host.dir, 'swarm.backup')
  t.is(readFileSync(file, 'utf8'), 'the state')
  t.is(statSync(file).mode & 0o777, 0o600)
  await host.send(null)
  t.false(existsSync(file))
})

test('the saved state is removed after two weeks', async (t) => {
  const host = await started(t)
  await host.send({ action: DOWNLOAD }, NodeRole.MANAGER)
  const file = join(host.dir, 'swarm.backup')
  const savedAt = new Date(host.clock.now() - 14 * 24 * 3_600_000 + 5000)
  utimesSync(file, savedAt, savedAt)
  await host.pass(4)
  t.true(existsSync(file))
  await host.pass(4)
  t.false(existsSync(file))
})

test('if the request cannot be recorded, nothing is installed, and the error is reported', async (t) => {
  const host = new TestHost(t)
  writeFileSync(join(host.dir, 'file'), '')
  host.dir = join(host.dir, 'file/maintenance')
  await host.startDaemon()
  await host.send({ action: INSTALL }, NodeRole.MANAGER)
  t.regex(host.agent.status.result!.error, /ENOTDIR/)
  t.deepEqual(host.calls, [])
})

test('a gateway reboots after 15 seconds, and only once', async (t) => {
  const host = await started(t, { isGateway: true })
  await host.send({ action: REBOOT })
  await host.pass(14)
  t.deepEqual(host.calls, [])
  await host.pass(10)
  host.bootId = 'second'
  await host.startDaemon()
  await host.send({ action: REBOOT })
  await host.pass(30)
  t.deepEqual(host.calls, ['reboot'])
  t.like(host.agent.status, { bootId: 'second', result: { error: '' } })
})

test('a reboot waits ten minutes for an inhibitor lock', async (t) => {
  const inhibited = () => Promise.reject(new Error('Operation inhibited by "APT"'))
  const [released, held] = [await started(t, { reboot: inhibited }), await started(t, { reboot: inhibited })]
  for (const host of [released, held]) {
    await host.send({ action: REBOOT })
    await host.pass(580)
    t.like(host.agent.status, { isBusy: true, result: null })
  }
  released.reboot = async () => void released.calls.push('reboot')
  for (const host of [released, held]) await host.pass(40)
  t.deepEqual(released.calls, ['reboot'])
  t.is(released.agent.status.result, null)
  t.regex(held.agent.status.result!.error, /inhibited by "APT"/)
})

test('a reboot that is withdrawn in time does not happen', async (t) => {
  const host = await started(t, { isGateway: true })
  await host.send({ action: REBOOT })
  await host.send(null)
  await host.pass(70)
  t.deepEqual(host.calls, [])
  t.false(host.agent.status.isBusy)
})

test('a daemon that is not the unit shoald.service neither reboots nor installs', async (t) => {
  const real = new SystemdHost({ top: '.', packageDir: '', execRoot: '', runDir: '', env: {} })
  const { rebootUnsupported, upgradeUnsupported } = await real.detect()
  t.regex(rebootUnsupported, /systemd/)
  t.is(upgradeUnsupported, rebootUnsupported)
  const host = await started(t, { unsupported: rebootUnsupported })
  await host.send({ action: REBOOT })
  await host.send({ id: 'r2', action: INSTALL })
  t.deepEqual(host.calls, [])
  t.like(host.agent.status, { rebootRequiredMs: 0, result: { error: rebootUnsupported } })
})

test('a request whose digest is a path starts no job', async (t) => {
  const host = await started(t)
  await host.send({ action: DOWNLOAD, packageDigest: 'sha256:../shoal' })
  t.deepEqual(host.calls, [])
  t.regex(host.agent.status.result!.error, /^invalid digest/)
})

test('an upload is removed a day after its last use', async (t) => {
  const host = await started(t)
  mkdirSync(join(host.dir, 'uploads'))
  const files = [23, 25].map((hours) => {
    const file = join(host.dir, 'uploads', `${hours}.deb`)
    const used = new Date(host.clock.now() - hours * 3_600_000)
    writeFileSync(file, '')
    utimesSync(file, used, used)
    return file
  })
  await host.pass(61)
  t.deepEqual(files.map(existsSync), [true, false])
})
