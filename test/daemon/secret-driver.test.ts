import { mkdirSync } from 'node:fs'
import { createServer } from 'node:http'
import { join } from 'node:path'
import test from 'ava'
import {
  Annotations,
  ContainerSpec,
  Driver,
  ProvideSecretRequest,
  Secret,
  SecretReference,
  SecretSpec,
  Task,
  TaskSpec,
  TaskState,
} from '#proto'
import { nullLogger, systemClock } from '../../src/common/index.js'
import { secretDriver } from '../../src/daemon/secret-driver.js'
import { SecretProviders } from '../../src/manager/secrets/index.js'
import { Plugins } from '../../src/runtime/index.js'
import { DependencyStore, withDriverSecrets } from '../../src/worker/dependencies/index.js'
import { ControlLab, named } from '../manager/control/lab.js'
import { codeOf } from '../manager/lab.js'
import { temporaryDirectory } from '../runtime/image-kit.js'

test("a secret's data comes from a plugin of the managers, for tasks that need it, and is asked for each time", async (t) => {
  const dir = join(temporaryDirectory(t), 'plugins')
  mkdirSync(dir)
  const asked: Record<string, unknown>[] = []
  const server = createServer(async (request, response) => {
    const body = JSON.parse(Buffer.concat(await request.toArray()).toString() || '{}')
    if (request.url === '/Plugin.Activate') return void response.end('{"Implements":["secretprovider"]}')
    asked.push(body)
    const none = body.SecretName === 'none'
    response.end(JSON.stringify(none ? { Err: 'no such path' } : { Value: btoa(`tiger ${asked.length}`) }))
  })
  await new Promise<void>((resolve) => server.listen(join(dir, 'vault.sock'), resolve))
  t.teardown(() => server.close())
  const plugins = new Plugins({ sockets: [dir], specs: [] }, { clock: systemClock, logger: nullLogger })

  const { store } = await ControlLab.create()
  const secret = (name: string, driver: string): Secret =>
    Secret.create({
      id: name,
      spec: SecretSpec.create({ annotations: named(name), driver: Driver.create({ name: driver }) }),
    })
  const secrets = [secret('password', 'vault'), secret('none', 'vault'), secret('other', 'absent')]
  const references = secrets.map((s) => SecretReference.create({ secretId: s.id, secretName: s.id }))
  const task = (id: string, nodeId: string, of: typeof references): Task =>
    Task.create({
      ...{ id, nodeId, slot: 2, serviceId: 's', serviceAnnotations: Annotations.create({ name: 'web' }) },
      desiredState: TaskState.TASK_RUNNING,
      spec: TaskSpec.create({ container: ContainerSpec.create({ image: 'app', secrets: of }) }),
    })
  const own = task('t1', 'n1', references.slice(0, 1))
  await store.update((tx) => {
    for (const s of secrets) tx.create('secret', s)
    for (const x of [own, task('t2', 'n2', references)]) tx.create('task', x)
  })
  const providers = new SecretProviders({
    store,
    clock: systemClock,
    authorise: (peer) => peer!,
    secretDriver: secretDriver(plugins),
  })
  const ask = (node: string) => (id: string, taskId: string) =>
    providers.provide(ProvideSecretRequest.create({ id, taskId }), node)

  const given = new DependencyStore()
  given.putSecret(secrets[0]!)
  for (const expected of ['tiger 1', 'tiger 2']) {
    const dependencies = await withDriverSecrets(own, given, ask('n1'))
    t.is(Buffer.from(dependencies.secret('password')!.spec!.data).toString(), expected)
  }
  t.is(given.secret('password')!.spec!.data.length, 0, 'it is kept nowhere')
  t.like(asked[0], { SecretName: 'password', ServiceName: 'web', TaskName: 'web.2.t1', NodeID: 'n1' })

  t.is(await codeOf(ask('n1')('password', 't2')), 'notManager', 'the task of another node')
  t.is(await codeOf(ask('n1')('other', 't1')), 'notManager')
  await t.throwsAsync(ask('n2')('none', 't2'), { message: /secret none of driver vault: .*no such path/ })
  await t.throwsAsync(ask('n2')('other', 't2'), { message: /secret other of driver absent: plugin "absent" not found/ })
})
