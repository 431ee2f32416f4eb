import test from 'ava'
import { ConfigReference, ConfigSpec, FileTarget, ListRequest, ObjectKind, StackRevision } from '#proto'
import { STACK_LABEL, systemClock } from '../../../src/common/index.js'
import { versionLabel } from '../../../src/common/rules/domain-labels.js'
import { removeOutdatedPayloads } from '../../../src/manager/control/secret-config-versions.js'
import { PayloadControl } from '../../../src/manager/control/secrets-configs.js'
import { ADMISSIONS } from '../../../src/manager/features.js'
import { findFile } from '../../../src/manager/gateway/route-files.js'
import { withPayloadIds } from '../../../src/manager/objects/index.js'
import { ControlLab, named, spec } from './lab.js'

const { KIND_CONFIG, KIND_SERVICE } = ObjectKind
const inStack = (name: string, labels = {}) => named(name, { [STACK_LABEL]: 'shop', ...labels })
const file = (text: string, name = 'shop_page') =>
  ConfigSpec.create({ annotations: inStack(name), data: Buffer.from(text) })
const mounting = (configId: string, configName = 'shop_page') =>
  spec(
    { annotations: inStack('shop_web') },
    { configs: [ConfigReference.create({ configId, configName, target: FileTarget.create({ name: 'page' }) })] },
  )

async function setUp() {
  const lab = await ControlLab.create()
  const { store } = lab
  const configs = new PayloadControl(store, 'config', (_, service) => service, systemClock, ADMISSIONS)
  const idOf = async (name: string) => (await lab.get(KIND_CONFIG, name)).config!.id
  return {
    lab,
    idOf,
    put: (text: string) => store.update((tx) => configs.putIn(tx, file(text), null)),
    update: async (name: string, text: string) =>
      lab.update(KIND_CONFIG, await idOf(name), { config: file(text, name) }, { newData: true }),
    rollBack: async (name: string) =>
      lab.update(KIND_CONFIG, await idOf(name), { config: file('', name) }, { newData: true, rollback: true }),
    textOf: async (name: string) => Buffer.from((await lab.get(KIND_CONFIG, name)).config!.spec!.data).toString(),
    listed: async (name: string) =>
      (
        await lab.control.list(ListRequest.create({ kind: KIND_CONFIG, filters: [{ key: 'name', values: [name] }] }))
      ).objects.map(({ config }) => `${config!.spec!.annotations!.name}=${Buffer.from(config!.spec!.data)}`),
    cleanUp: () => store.update((tx) => removeOutdatedPayloads(tx, 'shop')),
    names: () =>
      store
        .view()
        .list('config')
        .map((c) => c.spec!.annotations!.name.replace('shop_', ''))
        .join(' '),
  }
}

test('a deploy writes a version and changes no service; after a rollback the name has the earlier version', async (t) => {
  const { lab, put, idOf, cleanUp, names } = await setUp()
  const first = await put('one')
  const web = await lab.service(withPayloadIds(lab.store.view(), mounting('')))
  t.is(await put('one'), first)
  const second = await put('two')
  t.is(names(), 'page@1 page')
  t.is(lab.store.view().get('service', web.id)!.spec!.task!.container!.configs[0]!.configId, first)
  await cleanUp()
  t.is(await idOf('shop_page'), first)
  t.is(await put('two'), second)
})

test('NAME.vN and NAME@N name a version in lookups, lists and specifications', async (t) => {
  const { lab, put, idOf, update } = await setUp()
  const ids = [await put('one'), await put('two')]
  for (const name of ['shop_page@1', 'shop_page@2', 'shop_page.v2']) {
    const id = ids[Number(name.at(-1)) - 1]!
    t.is(await idOf(name), id)
    const { objects } = await lab.control.list(
      ListRequest.create({ kind: KIND_CONFIG, filters: [{ key: 'name', values: [name] }] }),
    )
    t.deepEqual(
      objects.map(({ config }) => [config!.id, config!.spec!.annotations!.name]),
      [[id, name]],
    )
  }
  await lab.service(mounting(ids[1]!, 'shop_page.v2'))
  for (const text of ['three', 'four']) await update('shop_page.v2', text)
  t.is(await idOf('shop_page.v2'), await idOf('shop_page@4'))
  await t.throwsAsync(idOf('shop_page.v9'), { message: /not found/ })
})

test('versions and NAME.vN objects stay while a revision or a stable specification has them', async (t) => {
  const { lab, put, cleanUp, names } = await setUp()
  const first = await put('one')
  const old = (await lab.create({ config: file('two', 'shop_page.v2') })).object!.config!.id
  for (let n = 3; n < 9; n++) await put(String(n))
  const { id } = await lab.service(mounting(await put('9')))
  await lab.store.update((tx) => {
    tx.update('service', { ...tx.get('service', id)!, stableSpec: mounting(first) })
    tx.create(
      'stackRevision',
      StackRevision.create({ id: 'r', stack: 'shop', services: [mounting(old, 'shop_page.v2')] }),
    )
  })
  await cleanUp()
  t.is(names(), 'page@1 page.v2 page@4 page@5 page@6 page@7 page@8 page')
  await lab.store.update((tx) => {
    tx.update('service', { ...tx.get('service', id)!, stableSpec: null })
    tx.remove('stackRevision', 'r')
  })
  await cleanUp()
  t.is(names(), 'page@4 page@5 page@6 page@7 page@8 page')
})

test("an error page has the version that its service's specification pins", async (t) => {
  const { lab, put, update } = await setUp()
  const labels = {
    'shoal.domain': 'a.test:80',
    'shoal.domain.error-page': 'config:page',
    [versionLabel('config', 'shop_page')]: '',
  }
  const pinned = () => withPayloadIds(lab.store.view(), spec({ annotations: inStack('shop_web', labels) }))
  await put('one')
  const { id } = await lab.service(pinned())
  const served = () => findFile(lab.store.view(), lab.store.view().get('service', id)!.spec, 'config', 'page')
  await put('\0')
  t.like(served(), { page: 'one' })
  await t.throwsAsync(lab.update(KIND_SERVICE, id, { service: pinned() }), { message: /cannot be used/ })
  await update('shop_page', 'three')
  t.like(served(), { page: 'three' })
})

test("a gateway's label with NAME.vN follows updates and not deploys, and keeps its versions", async (t) => {
  const { lab, put, update, cleanUp, idOf } = await setUp()
  const labels = {
    'shoal.domain': 'a.test:80',
    'shoal.domain.error-page': 'config:page.v2',
    [versionLabel('config', 'shop_page')]: await put('one'),
  }
  const given = spec({ annotations: inStack('shop_web', labels) })
  await t.throwsAsync(lab.service(given), { message: /config page\.v2 not found/ })
  await put('two')
  await lab.service(given)
  const served = () => findFile(lab.store.view(), given, 'config', 'page.v2')
  t.like(served(), { page: 'two' })
  await t.throwsAsync(update('shop_page.v2', '\0'), { message: /cannot be used/ })
  for (const text of ['three', 'four']) await update('shop_page.v2', text)
  t.like(served(), { page: 'four' })
  await lab.update(KIND_CONFIG, await idOf('shop_page'), { config: file('') }, { newData: true, rollback: true })
  for (let n = 5; n < 13; n++) await put(String(n))
  await cleanUp()
  t.like(served(), { page: 'three' })
  for (const name of ['shop_page', 'shop_page@2', 'shop_page@3'])
    await t.throwsAsync(lab.remove(KIND_CONFIG, await idOf(name)), { message: /in use by .* shop_web/ })
})

test('NAME.vN is never a value that was rolled back in place of that content of the file', async (t) => {
  const { put, update, rollBack, textOf, listed } = await setUp()
  for (const text of ['one', 'two']) await put(text)
  await update('shop_page.v2', 'withdrawn')
  await rollBack('shop_page.v2')
  await t.throwsAsync(textOf('shop_page.v3'), { message: /not found/ })
  await put('three')
  t.deepEqual(await Promise.all(['.v2', '.v3', '.v4', '@3'].map((n) => textOf(`shop_page${n}`))), [
    'two',
    'three',
    'three',
    'withdrawn',
  ])
  t.deepEqual(await listed('shop_page.v'), ['shop_page.v2=two', 'shop_page.v3=three'])
  t.deepEqual(await listed('shop_page.v3'), ['shop_page.v3=three'])
  t.deepEqual(await listed('shop_'), ['shop_page=three'])
})

test('a NAME.vN with two meanings is refused, unless a service mounts it under that name', async (t) => {
  const { lab, put, update, textOf, listed, idOf } = await setUp()
  await put('one')
  await update('shop_page', 'by hand')
  await put('two')
  await lab.service(mounting(await idOf('shop_page.v3'), 'shop_page.v3'))
  await put('three')
  const message = /shop_page\.v2 is ambiguous.* use shop_page@3 for content 2 of the stack's file, or shop_page@2/
  await t.throwsAsync(textOf('shop_page.v2'), { message })
  await t.throwsAsync(listed('shop_page.v2'), { message })
  t.is(await textOf('shop_page.v3'), 'two')
})

test('a deploy that undoes an update counts as a content of the file', async (t) => {
  const { put, update, textOf } = await setUp()
  await put('one')
  await update('shop_page', 'by hand')
  for (const text of ['one', 'two', 'three']) await put(text)
  t.deepEqual([await textOf('shop_page.v3'), await textOf('shop_page.v4')], ['two', 'three'])
})

test('versions without file numbers keep their names', async (t) => {
  const { lab, put, update, textOf } = await setUp()
  await put('one')
  await update('shop_page', 'by hand')
  await lab.store.update((tx) => {
    for (const config of tx.list('config')) tx.update('config', { ...config, fileNumber: 0 })
  })
  for (const text of ['two', 'three']) await put(text)
  t.deepEqual(await Promise.all([2, 3, 4].map((n) => textOf(`shop_page.v${n}`))), ['by hand', 'two', 'three'])
})

test('an update of an earlier content reaches only the services that mount it', async (t) => {
  const { lab, put, update, rollBack, textOf, cleanUp } = await setUp()
  await put('one')
  const side = await lab.service({ ...mounting(await put('two'), 'shop_page.v2'), annotations: named('side') })
  const web = await lab.service(mounting(await put('three')))
  const mounted = ({ id }: typeof web) =>
    textOf(lab.store.view().get('service', id)!.spec!.task!.container!.configs[0]!.configId)
  await t.throwsAsync(update('shop_page@2', 'other'), { message: /is an earlier version of shop_page/ })
  await update('shop_page.v2', 'other')
  t.deepEqual([await mounted(side), await mounted(web), await textOf('shop_page')], ['other', 'three', 'three'])
  await rollBack('shop_page.v2')
  t.is(await mounted(side), 'two')
  await lab.store.update((tx) => tx.remove('service', side.id))
  await update('shop_page.v2', 'unused')
  await cleanUp()
  t.deepEqual([await mounted(web), await textOf('shop_page.v2')], ['three', 'unused'])
})
