import test from 'ava'
import { ConfigReference, ConfigSpec, FileTarget, ListRequest, ObjectKind, StackRevision } from '#proto'
import { versionLabel } from '../../../src/common/domain-labels.js'
import { STACK_LABEL, systemClock } from '../../../src/common/index.js'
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
      lab.update(KIND_CONFIG, await idOf(name), { config: file(text) }, { newData: true }),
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
