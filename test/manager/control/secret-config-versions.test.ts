import test from 'ava'
import {
  ConfigSpec,
  FileTarget,
  ObjectKind,
  ReplicatedJobMode,
  SecretReference,
  SecretSpec,
  type Service,
  ServiceMode,
  UpdateState,
  UpdateStatus,
} from '#proto'
import { ControlLab, named, spec } from './lab.js'

const { KIND_SECRET, KIND_SERVICE, KIND_CONFIG } = ObjectKind
const bytes = (text: string): Uint8Array => Buffer.from(text)
const reference = (id: string): SecretReference =>
  SecretReference.create({ secretId: id, secretName: 'key', target: FileTarget.create({ name: 'key' }) })

/** A secret `key` and ways to give it other data. */
async function world() {
  const lab = await ControlLab.create()
  const made = await lab.create({
    secret: SecretSpec.create({ annotations: named('key', { a: 'b' }), data: bytes('1') }),
  })
  const first = made.object!.secret!.id
  const current = async (): Promise<string> => (await lab.get(KIND_SECRET, 'key')).secret!.id
  const change = async (text: string) =>
    lab.update(KIND_SECRET, await current(), { secret: SecretSpec.create({ data: bytes(text) }) }, { newData: true })
  const back = async (toNumber = 0) => {
    const secret = SecretSpec.create()
    return lab.update(KIND_SECRET, await current(), { secret }, { newData: true, rollback: true, toNumber })
  }
  const dataOf = (service: string): string => {
    const stored = lab.store.view().byName('service', service)!
    const { secretId } = stored.spec!.task!.container!.secrets[0]!
    return Buffer.from(lab.store.view().get('secret', secretId)!.spec!.data).toString()
  }
  return { lab, first, current, change, back, dataOf }
}

test('other data under one name reach the services that use it, by their updates; rolled back they have what they had', async (t) => {
  const { lab, first, current, change, back, dataOf } = await world()
  const web = await lab.service(spec({}, { secrets: [reference(first)] }))
  const done = await change('2')
  t.is(done.object!.secret!.number, 2)
  t.is(done.object!.secret!.spec!.data.length, 0, 'never shown')
  t.deepEqual(done.object!.secret!.spec!.annotations, { name: 'key', labels: { a: 'b' } })
  t.is(dataOf('web'), '2')
  const updated = lab.store.view().get('service', web.id)!
  t.not(updated.specVersion!.index, web.specVersion!.index, 'its tasks are replaced')
  t.is((await lab.list(KIND_SECRET)).length, 1, 'docker secret ls shows one')
  t.is((await lab.list(KIND_SECRET, { replaced: ['key'] })).length, 2)

  // The service alone goes back, and a stock client changes it there.
  await lab.update(KIND_SERVICE, web.id, { service: updated.spec! }, { rollback: true })
  t.is(dataOf('web'), '1')
  const pinned = lab.store.view().get('service', web.id)!
  await lab.update(KIND_SERVICE, web.id, { service: { ...pinned.spec!, annotations: named('web', { x: 'y' }) } })
  t.is(dataOf('web'), '1')

  await change('3')
  t.is(dataOf('web'), '3', 'a service that was rolled back gets the next value')
  await back()
  t.is(dataOf('web'), '2')
  t.is(Buffer.from(lab.store.view().get('secret', await current())!.spec!.data).toString(), '2')
  await back(3)
  t.is(Buffer.from(lab.store.view().get('secret', await current())!.spec!.data).toString(), '3')
  await t.throwsAsync(back(9), { message: 'secret key has no other version 9; there are 1, 2' })
  await back(1)
  await t.throwsAsync(back(), { message: 'secret key has no earlier version; there are 2, 3' })
})

test('the same data again change nothing; too much, none, and what is not current are refused', async (t) => {
  const { lab, first, current, change } = await world()
  t.deepEqual((await change('1')).warnings, ['secret key already has this value: nothing changed'])
  t.is(await current(), first)
  await t.throwsAsync(change(''), { message: /must be larger than 0/ })
  await change('2')
  const old = lab.update(KIND_SECRET, first, { secret: SecretSpec.create({ data: bytes('3') }) }, { newData: true })
  await t.throwsAsync(old, { message: 'secret key@1 is an earlier version of key: update key' })
})

test('the same data again reach a service whose update was rolled back', async (t) => {
  const { lab, first, change, dataOf } = await world()
  const web = await lab.service(spec({}, { secrets: [reference(first)] }))
  await change('2')
  await lab.update(KIND_SERVICE, web.id, { service: spec() }, { rollback: true })
  t.is(dataOf('web'), '1')
  const again = await change('2')
  t.deepEqual([dataOf('web'), again.object!.secret!.number, again.warnings], ['2', 2, []])
  t.deepEqual((await change('2')).warnings, ['secret key already has this value: nothing changed'])
})

test('a service whose update is paused keeps its pause; a job is not run again for it', async (t) => {
  const { lab, first, change, dataOf } = await world()
  const secrets = [reference(first)]
  const web = await lab.service(spec({}, { secrets }))
  const mode = ServiceMode.create({ replicatedJob: ReplicatedJobMode.create({ totalCompletions: 1 }) })
  const job = await lab.service(spec({ annotations: named('job'), mode }, { secrets }))
  const updateStatus = UpdateStatus.create({ state: UpdateState.UPDATE_PAUSED, message: 'paused' })
  await lab.store.update((tx) => tx.update('service', { ...tx.get('service', web.id)!, updateStatus }))
  const { warnings } = await change('2')
  t.deepEqual(warnings, [
    'service web: its update is paused, so its tasks get the new value when it resumes: shoal service update --force web',
  ])
  t.deepEqual([dataOf('web'), dataOf('job')], ['2', '2'], 'for tasks that are made from now on')
  const stored = (s: Service): Service => lab.store.view().get('service', s.id)!
  t.is(stored(web).updateStatus?.state, UpdateState.UPDATE_PAUSED)
  t.is(stored(job).jobStatus?.jobIteration, 0)
})

test('a corrected value resumes an update that the last value has paused, but not one with other changes', async (t) => {
  const { lab, first, change } = await world()
  const web = await lab.service(spec({}, { secrets: [reference(first)] }))
  const stored = (): Service => lab.store.view().get('service', web.id)!
  const updateStatus = UpdateStatus.create({ state: UpdateState.UPDATE_PAUSED, message: 'paused' })
  const pause = () => lab.store.update((tx) => tx.update('service', { ...stored(), updateStatus }))
  await change('bad')
  for (const value of ['still bad', 'good']) {
    await pause()
    t.deepEqual((await change(value)).warnings, [])
    t.not(stored().updateStatus?.state, UpdateState.UPDATE_PAUSED)
  }
  const { secrets } = stored().spec!.task!.container!
  await lab.update(KIND_SERVICE, web.id, { service: spec({}, { secrets, env: ['BAD=1'] }) })
  await pause()
  t.regex((await change('other')).warnings.join(), /^service web: its update is paused/)
  t.is(stored().updateStatus?.state, UpdateState.UPDATE_PAUSED)
})

test("an update of a stack's secret reaches the services that an older deploy has given NAME.v2", async (t) => {
  const lab = await ControlLab.create()
  const inStack = (name: string) => named(name, { 'com.docker.stack.namespace': 'shop' })
  const create = async (name: string): Promise<string> =>
    (await lab.create({ secret: SecretSpec.create({ annotations: inStack(name), data: bytes('1') }) })).object!.secret!
      .id
  const [former, present] = [await create('shop_key'), await create('shop_key.v2')]
  const secrets = [{ ...reference(present), secretName: 'shop_key.v2' }]
  await lab.service(spec({ annotations: inStack('shop_web') }, { secrets }))
  const update = (id: string) =>
    lab.update(KIND_SECRET, id, { secret: SecretSpec.create({ data: bytes('2') }) }, { newData: true })
  const done = await update(former)
  t.like(done, { warnings: [], object: { secret: { number: 3 } } })
  t.like(lab.store.view().byName('service', 'shop_web')!.spec!.task!.container!.secrets, [
    { secretId: done.object!.secret!.id, secretName: 'shop_key' },
  ])
  t.is((await lab.get(KIND_SECRET, 'shop_key.v2')).secret!.id, present)
})

test('five earlier versions are kept, and what services refer to; the name takes all with it', async (t) => {
  const { lab, first, change, current } = await world()
  await change('2')
  const pinned = await lab.service(spec({}, { secrets: [{ ...reference(first), secretName: 'key@1' }] }))
  for (let i = 3; i < 12; i++) await change(String(i))
  const numbers = (await lab.list(KIND_SECRET, { replaced: ['key'] })).map((o) => o.secret!.number)
  t.deepEqual(
    numbers.sort((a, b) => a - b),
    [1, 6, 7, 8, 9, 10, 11],
  )
  await t.throwsAsync(lab.remove(KIND_SECRET, await current()), {
    message: "secret 'key' is in use by the following service: web",
  })
  await lab.remove(KIND_SERVICE, pinned.id)
  await lab.remove(KIND_SECRET, await current())
  t.deepEqual(lab.store.view().list('secret'), [])
})

test('configs have versions too', async (t) => {
  const lab = await ControlLab.create()
  const made = await lab.create({ config: ConfigSpec.create({ annotations: named('c'), data: bytes('1') }) })
  const config = ConfigSpec.create({ data: bytes('2') })
  const done = await lab.update(KIND_CONFIG, made.object!.config!.id, { config }, { newData: true })
  t.is(Buffer.from(done.object!.config!.spec!.data).toString(), '2')
})
