import type { ExecutionContext } from 'ava'
import { AnySpec, FileTarget, ObjectKind, OperationState, SecretReference, SecretSpec, UpdateRequest } from '#proto'
import { type MaintenanceScript, reboot, testOn, upgradeTo } from '../../manager/maintenance/script.js'
import { JOB } from '../../manager/support/state.js'
import {
  annotations,
  conditionOf,
  create,
  createService,
  deployer,
  serviceSpec,
  updateService,
  withImage,
} from './commands.js'
import type { Container } from './model/executor.js'

const TTL_MS = 20_000
const ADDRESS_JOB = { ...JOB, image: 'dns:1', labels: { 'shoal.address-job.ttl': `${TTL_MS}ms` } }

/** The DNS record, which each container of the job writes when it succeeds. Hosts stand for their addresses. */
class DnsRecord {
  readonly writes: { readonly hosts: string; readonly atMs: number }[] = []

  constructor(private readonly c: MaintenanceScript) {
    c.sim.containerStarted.on((container) => container.exited.on(() => this.#write(container)))
  }

  get hosts(): string | undefined {
    return this.writes.at(-1)?.hosts
  }

  /** Whether a client may have an answer with the host's address. */
  isCached(name: string): boolean {
    const sinceMs = this.c.sim.time.now - TTL_MS
    return this.writes.some(({ hosts }, i) => hosts.includes(name) && (this.writes[i + 1]?.atMs ?? Infinity) > sinceMs)
  }

  #write({ task, exit }: Container): void {
    if (exit?.exitCode !== 0) return
    const { hosts, time } = this.c.sim
    const addresses = task.spec!.container!.env[0]!.split(/[= ]/)
    const names = hosts.filter(({ address }) => addresses.includes(address)).map(({ name }) => name)
    this.writes.push({ hosts: names.join(' '), atMs: time.now })
  }
}

function testJob(
  title: string,
  script: (t: ExecutionContext, c: MaintenanceScript, record: DnsRecord) => Promise<void>,
): void {
  testOn('m1 m2 m3', title, async (t, c) => {
    const record = new DnsRecord(c)
    c.sim.images.set('dns:1', { runMs: 200 })
    await c.features.gateway.enable((spec) => spec, '')
    await c.createService('edge_dns', ADDRESS_JOB)
    await c.until(() => record.hosts === 'm1 m2 m3')
    await script(t, c, record)
  })
}

testJob('a host that loses power is withdrawn within 15 s, also if it is the leader', async (t, c, record) => {
  for (const [name, left] of [
    ['m1', 'm2 m3'],
    ['m2', 'm1 m3'],
    ['m3', 'm1 m2'],
  ] as const) {
    await c.elect('m1')
    await c.settle()
    const off = c.host(name).powerOff(16_000)
    const stop = c.sim.onCommit(({ events }) => {
      for (const { kind, object, old } of events)
        if (kind === 'task' && object.jobIteration && !old?.nodeId) t.not(object.nodeId, name)
    })
    await c.sim.clock.sleep(15_000)
    stop()
    t.is(record.hosts, left)
    await off
    await c.until(() => record.hosts === 'm1 m2 m3')
    await c.settle()
  }
  t.is(record.writes.length, 7)
})

testJob('a stale run that ends after a newer one is overwritten', async (t, c, record) => {
  c.sim.images.set('dns:2', { runMs: 20_000 })
  await updateService(c.sim, 'edge_dns', (spec) => withImage(spec, 'dns:2'))
  await c.until(() => c.hostsOf('edge_dns').length > 0)
  c.sim.images.set('dns:2', { runMs: 200 })
  const [name] = c.hostsOf('edge_dns')
  await c.disconnect(name!)
  await c.sim.clock.sleep(30_000)
  const history = record.writes.map(({ hosts }) => (hosts.includes(name!) ? 'published' : 'withdrawn'))
  t.regex(history.join(' '), /withdrawn published withdrawn/)
})

testJob('no host reboots while clients may have its address, although leaders change', async (t, c, record) => {
  c.sim.onCommit(({ events }) => {
    for (const { kind, object, old } of events)
      if (kind === 'node' && object.maintenanceRequest && !old?.maintenanceRequest) t.false(record.isCached(object.id))
  })
  t.is(await c.run(reboot(), { hasElections: true }), OperationState.OPERATION_COMPLETED)
  t.is(c.did('reboot').length, 3)
  await c.until(() => record.hosts === 'm1 m2 m3')
})

testJob('an upgrade, which stops no gateway, changes no address', async (t, c, record) => {
  t.is(await c.run(upgradeTo('0.3.0')), OperationState.OPERATION_COMPLETED)
  t.is(record.writes.length, 1)
})

testJob('a failing job pauses a reboot before the first host, and is retried', async (t, c) => {
  const isReported = (): boolean => c.sim.problems().some(({ kind }) => kind === 'address_job_failed')
  c.sim.images.set('dns:1', { runMs: 200, exitCode: 1 })
  t.is(await c.run(reboot()), OperationState.OPERATION_PAUSED)
  t.regex(c.operation.message, /the address job fails to withdraw.*It was not rebooted/)
  t.deepEqual(c.did('reboot'), [])
  t.true(isReported())
  c.sim.images.set('dns:1', { runMs: 200 })
  await c.until(() => !isReported())
})

testJob('a new value of its secret runs the job, and its failure is one problem with a log', async (t, c) => {
  const { sim } = c
  const key = (value: string): AnySpec =>
    AnySpec.create({ secret: SecretSpec.create({ annotations: annotations('key'), data: Buffer.from(value) }) })
  await create(sim, key('right'))
  const { id, meta } = sim.view().byName('secret', 'key')!
  const secrets = [
    SecretReference.create({ secretId: id, secretName: 'key', target: FileTarget.create({ name: 'key' }) }),
  ]
  await c.createService('dns', { ...ADDRESS_JOB, container: { secrets } })
  await c.until(() => conditionOf(sim, 'dns').reason === 'completed')

  sim.images.set('dns:1', { runMs: 200, exitCode: 1 })
  const request = { kind: ObjectKind.KIND_SECRET, id, version: meta!.version, spec: key('wrong'), newData: true }
  await sim.call(({ control }) => control.update(UpdateRequest.create(request)))
  await c.until(() => conditionOf(sim, 'dns').state === 'failed')
  t.regex(conditionOf(sim, 'dns').message, /exit \(1\); it is retried: see shoal service logs dns$/)
  await sim.clock.sleep(20_000)
  const problems = sim.problems().filter(({ subject }) => subject.name === 'dns')
  t.deepEqual(
    problems.map(({ kind, taskId }) => [kind, taskId !== undefined]),
    [['address_job_failed', true]],
  )
})

testJob('a deployer can neither create nor change an address job', async (t, c) => {
  const ann = deployer('ann', 'edge')
  const refusal = { message: /shoal\.address-job\.ttl/ }
  await t.throwsAsync(createService(c.sim, 'edge_other', ADDRESS_JOB, ann), refusal)
  await t.throwsAsync(
    updateService(c.sim, 'edge_dns', (spec) => withImage(spec, 'dns:2'), ann),
    refusal,
  )
  await t.throwsAsync(
    updateService(c.sim, 'edge_dns', () => serviceSpec('edge_dns', JOB), ann),
    refusal,
  )
})
