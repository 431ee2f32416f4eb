// The daemon's part of `migrate swarm`, and the copies of volumes with the real programs.
import { existsSync, readdirSync, readFileSync, renameSync, statSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import test from 'ava'
import type { Method } from '../../src/migrate/swarm/contract.js'
import { EngineApi } from '../../src/migrate/swarm/engine-api.js'
import { requestSocket } from '../../src/migrate/swarm/host/engine-socket.js'
import { VolumeCopier } from '../../src/migrate/swarm/host/volumes.js'
import type { Service, Task, Volume } from '../../src/migrate/swarm/objects.js'
import { dataRoot } from '../migrate/kit.js'
import { clock, type Lab, type LabHost, lab, ok, swarm, until, webImage } from './support.js'

let hosts: Lab | undefined
let host: LabHost
let shoal: EngineApi
let image: string

test.serial.before(async () => {
  hosts = await lab('import', '10.97.88', 1, 0)
  host = hosts.plan.hosts[0]!
  const request = (_: unknown, method: Method, path: string, body?: object) =>
    requestSocket(host.socket, method, path, body)
  shoal = new EngineApi({ request }, 'shoal')
  image = await webImage(hosts, host)
  await swarm(hosts)
})
test.after.always(() => hosts?.down())

const copier = (): VolumeCopier => new VolumeCopier({ clock, shoal, layerTool: resolve('build/native/shoal-layer') })

test.serial('a dry run stores nothing, and an imported job runs only after an update', async (t) => {
  const spec = (Name: string, Mode: object): object => ({
    Name,
    Mode,
    TaskTemplate: { ContainerSpec: { Image: image, Command: ['true'] }, RestartPolicy: { Condition: 'none' } },
  })
  const job = spec('job', { ReplicatedJob: { TotalCompletions: 2 } })
  await shoal.post('/shoal/services/create?dryRun=1', job)
  await t.throwsAsync(shoal.post('/shoal/services/create?dryRun=1', spec('a b', { Global: {} })), { message: /name/ })
  await t.throwsAsync(shoal.post('/shoal/services/create?completed=1', spec('x', { Global: {} })), {
    message: /only a job/,
  })
  const NodeIDs = [(await shoal.get<{ ID: string }[]>('/nodes'))[0]!.ID, 'gone']
  t.deepEqual(await shoal.post('/shoal/services/check-placement', { Services: [{ Spec: job, NodeIDs }] }), {
    Refused: [{ Service: 'job', NodeID: 'gone', Reason: 'no such node' }],
  })
  t.deepEqual(await shoal.get('/services'), [])

  await shoal.post('/shoal/services/create?completed=1', job)
  await shoal.post('/shoal/services/create?stopped=1', spec('once', { Replicated: { Replicas: 1 } }))
  await shoal.post('/shoal/services/create?stopped=1&untilUpdate=1', spec('cron', { Replicated: { Replicas: 1 } }))
  const { ID } = await shoal.post<Service>('/shoal/services/create', spec('later', { Replicated: { Replicas: 1 } }))
  const tasks = (): Promise<Task[]> => shoal.get('/tasks')
  await until('the last service has run', 60, async () =>
    (await tasks()).some((task) => task.Status.State === 'complete'),
  )
  t.deepEqual(
    (await tasks()).map((task) => task.ServiceID),
    [ID],
  )
  t.regex(await ok(host, 'service', 'ls', '--filter', 'name=job'), /2\/2 completed/)
  // What the switch waits for.
  const conditions = await shoal.get<Service[]>('/services?condition=1')
  t.like(conditions.find((service) => service.ID === ID)!.Condition, { Running: 1, Stable: 1 })
  await ok(host, 'service', 'update', '--detach', '--force', '--no-resolve-image', 'job')
  await until('the job runs', 60, async () => (await tasks()).length === 3)
  await ok(host, 'service', 'update', '--detach', '--force', '--no-resolve-image', 'cron')
  await until('the update runs the service', 60, async () => (await tasks()).length === 4)
})

test.serial('a volume is copied once for each switch in each direction, and what it replaces is kept', async (t) => {
  const dockerRoot = dataRoot(t, 'layers')
  const docker = join(dockerRoot, 'volumes/data/_data')
  const copy = { name: 'data', dockerRoot, switchId: 'one' }
  const text = (directory: string): string => readFileSync(join(directory, 'file'), 'utf8')

  const interrupted = copier()
  await interrupted.precopy({ ...copy, to: 'shoal' })
  t.is(await shoal.find('/volumes/data'), null)
  const first = copier()
  await first.precopy({ ...copy, to: 'shoal' })
  writeFileSync(join(docker, 'file'), 'at the switch')
  await first.finish({ ...copy, to: 'shoal' })
  await interrupted.close()
  const { Mountpoint: own, Labels } = await shoal.get<Volume>('/volumes/data')
  t.deepEqual([text(own), statSync(join(own, 'file')).uid, Labels], ['at the switch', 7, { a: 'b' }])
  t.is(statSync(own).mode, statSync(docker).mode)
  t.deepEqual(readdirSync(join(own, '../..')), ['data'])

  writeFileSync(join(own, 'file'), 'in Shoal')
  await copier().finish({ ...copy, to: 'shoal' })
  t.is(text(own), 'in Shoal')

  await ok(host, 'run', '--detach', '--name', 'user', '--volume', 'data:/data', image)
  await t.throwsAsync(copier().precopy({ ...copy, to: 'docker' }), { message: /container \/user uses volume data/ })
  await ok(host, 'rm', '--force', 'user')
  // An earlier command was killed between its two renames.
  renameSync(docker, `${docker}.before-revert-one`)
  await copier().finish({ ...copy, to: 'docker' })
  t.deepEqual([text(docker), text(`${docker}.before-revert-one`), text(own)], ['in Shoal', 'at the switch', 'in Shoal'])
  writeFileSync(join(docker, 'file'), 'in Docker again')
  await copier().finish({ ...copy, to: 'docker' })
  t.is(text(docker), 'in Docker again')

  await copier().finish({ ...copy, to: 'shoal', switchId: 'two' })
  const retired = join(own, '../../.retired')
  t.deepEqual([text(own), text(join(retired, readdirSync(retired)[0]!, '_data'))], ['in Docker again', 'in Shoal'])
  await copier().finish({ ...copy, to: 'docker', switchId: 'two' })
  t.is(text(`${docker}.before-revert-two`), 'in Docker again')

  const foreign = { Name: 'other', Data: docker, Staged: true }
  await t.throwsAsync(shoal.post('/shoal/volumes/create', foreign), { message: /is not a directory .tmp-\*/ })
  t.true(existsSync(docker))
})
