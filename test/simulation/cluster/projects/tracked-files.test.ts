// What git tracks is deployed, also from a new clone, and what a container has written stays.
import { mkdtempSync, rmSync, utimesSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { SMALL_SOURCE_BYTES } from '../../../../src/common/rules/volume-source.js'
import { Checkout } from '../operator/checkout.js'
import { GitCheckout } from '../operator/git-checkout.js'
import type { Simulation } from '../simulation.js'
import { REPOSITORY } from './project.js'
import { testOn } from './test-on.js'

const LARGE = 'x'.repeat(150_000)

type Files = Readonly<Record<string, string>>

const composeFile = (mount: string): Files => ({
  'compose.yaml': JSON.stringify({
    name: 'shop',
    services: { web: { image: `${REPOSITORY}:1`, restart: 'always', volumes: [mount] } },
  }),
})
const web = (sim: Simulation) => sim.containers('shop_web')[0]!
const served = (sim: Simulation): string => web(sim).files.list('/www').join(' ')

const directory = mkdtempSync(join(tmpdir(), 'shoal-git-'))
test.after.always(() => rmSync(directory, { recursive: true }))
let checkouts = 0

function newCheckout(sim: Simulation): GitCheckout {
  const name = `checkout-${++checkouts}`
  return new GitCheckout(sim, name, join(directory, name))
}

/** A repository, and the CI jobs that clone it. */
class Repository {
  readonly laptop: GitCheckout

  constructor(
    private readonly sim: Simulation,
    mount: string,
    files: Files,
  ) {
    this.laptop = newCheckout(sim)
    this.commit({ ...composeFile(mount), ...files })
  }

  commit(files: Files, ...deleted: string[]): void {
    this.laptop.commit(files, ...deleted)
  }

  /** Returns a new shallow clone. */
  clone(...flags: string[]): GitCheckout {
    const clone = newCheckout(this.sim)
    clone.git('clone', '--depth=1', ...flags, `file://${this.laptop.repository}`, '.')
    return clone
  }
}

for (const [title, mount] of [
  ['read-only', './site:/www:ro'],
  ['writable', './site:/www'],
] as const) {
  testOn('m1', `a new clone deploys the deletions of a tracked ${title} directory`, async (t, sim) => {
    const repository = new Repository(sim, mount, { 'site/a': '1', 'site/debug': '1', 'site/export': LARGE })
    await repository.clone().succeed('deploy')
    repository.commit({}, 'site/debug')
    t.notRegex(await repository.clone().succeed('deploy'), /WARNING|Keep/)
    t.is(served(sim), 'a export')
    repository.commit({ 'site/a': '2' }, 'site/export')
    await repository.clone().succeed('deploy')
    t.deepEqual([served(sim), web(sim).files.read('/www/a')], ['a', '2'])
    repository.commit({}, 'site')
    await repository.clone().succeed('deploy')
    t.is(served(sim), '')
  })

  testOn('m1', `a clone deletes no ignored or untracked file of a ${title} directory`, async (t, sim) => {
    const repository = new Repository(sim, mount, { '.gitignore': 'uploads', 'site/a': '1', 'site/b': '1' })
    const { laptop } = repository
    await laptop.succeed('deploy')
    repository.commit({ 'site/uploads': LARGE }, 'site/b')
    await laptop.succeed('deploy')
    for (const _ of [1, 2]) t.regex(await repository.clone().succeed('deploy'), /Keep .\/site as it was deployed/)
    t.is(served(sim), 'a uploads')

    repository.commit({ 'site/export': LARGE }, 'site/uploads')
    await laptop.succeed('deploy --allow-missing ./site')
    repository.commit({}, 'site/export')
    const untracked = repository.clone()
    untracked.edit({ 'site/README.md': 'notes' })
    await untracked.succeed('deploy')
    t.is(served(sim), 'a export')
    await repository.clone().succeed('deploy')
    t.is(served(sim), 'a')
  })

  testOn('m1', `a sparse checkout or a missing submodule deletes nothing of a ${title} directory`, async (t, sim) => {
    const repository = new Repository(sim, mount, { 'site/a': LARGE, 'site/docs/b': '1' })
    const theme = newCheckout(sim)
    theme.commit({ c: '1' })
    repository.laptop.git('submodule', 'add', theme.repository, 'site/theme')
    repository.commit({})
    const contents = (): string => ['docs/b', 'theme/c'].map((name) => web(sim).files.read(`/www/${name}`)).join()
    const sender = repository.clone('--recurse-submodules')
    await sender.succeed('deploy')

    const withoutSubmodule = repository.clone()
    t.regex(await withoutSubmodule.succeed('deploy'), /Keep .\/site .* sparse checkout or without a submodule/)
    sender.git('sparse-checkout', 'set', '--no-cone', '/*', '!/site/docs')
    t.regex(await sender.succeed('deploy'), /Keep .\/site /)
    withoutSubmodule.edit({ 'site/a': `${LARGE}2` })
    t.regex((await withoutSubmodule.run('deploy')).stderr, /has changed files, but is incomplete.*--allow-missing/s)
    t.is(contents(), '1,1')

    repository.commit({}, 'site/docs')
    await repository.clone('--recurse-submodules').succeed('deploy')
    t.is(contents(), ',1')
  })
}

testOn('m1', "tracked files are deployed beside a container's, which stay", async (t, sim) => {
  const files = { 'site/a': '1', 'site/debug': '1', 'site/logo': '\0one', 'site/state': '1' }
  const repository = new Repository(sim, './site:/www', files)
  const read = (...names: string[]): string => names.map((name) => web(sim).files.read(`/www/${name}`)).join()
  await repository.clone().succeed('deploy')
  for (const name of ['cache', 'state']) web(sim).files.write(`/www/${name}`, 'written')
  const added = Object.fromEntries(Array.from({ length: 120 }, (_, i) => [`site/new/${i}`, '\0']))
  repository.commit({ 'site/a': '2', 'site/logo': '\0two', ...added }, 'site/debug')
  t.notRegex(await repository.clone().succeed('deploy'), /WARNING|Remove/)
  t.is(read('a', 'debug', 'logo', 'cache', 'state'), '2,,\0two,written,written')
  t.is(web(sim).files.list('/www/new').length, 120)
  const { id } = web(sim)
  await repository.clone().succeed('deploy')
  t.is(web(sim).id, id)

  repository.commit({ 'site/a': '3', 'site/state': '2' })
  t.regex((await repository.clone().run('deploy')).stderr, /would not send your changes of .*state/)
  repository.commit({}, 'site/state')
  t.regex(await repository.clone().succeed('deploy'), /lacks .\/site\/state, so the cluster keeps its own/)
  t.is(read('a', 'state'), '3,written')
})

testOn(
  'm1',
  'a large tracked file beside data is deployed if its contents change, whatever its time',
  async (t, sim) => {
    const table = (text: string): Files => ({ 'site/geo.db': text.padEnd(SMALL_SOURCE_BYTES + 1, '\0') })
    const repository = new Repository(sim, './site:/www', table('old'))
    const deployAt = (seconds: number): Promise<string> => {
      const clone = repository.clone()
      utimesSync(join(clone.directory, 'site/geo.db'), seconds, seconds)
      return clone.succeed('deploy --data copy')
    }
    await deployAt(1000)
    web(sim).files.write('/www/cache', 'written')
    const { id } = web(sim)
    t.notRegex(await deployAt(2000), /WARNING/)
    t.is(web(sim).id, id)
    repository.commit(table('new'))
    t.notRegex(await deployAt(3000), /WARNING|Remove/)
    t.deepEqual([web(sim).files.read('/www/geo.db')?.slice(0, 3), served(sim)], ['new', 'cache geo.db'])
  },
)

testOn('m1', "git's last file is deleted beside a container's", async (t, sim) => {
  const repository = new Repository(sim, './site:/www', { 'site/debug': '1' })
  await repository.clone().succeed('deploy')
  web(sim).files.write('/www/cache', 'written')
  repository.commit({}, 'site')
  await repository.clone().succeed('deploy')
  t.is(served(sim), 'cache')
})

testOn('m1', 'no part of a database is replaced or deleted because git tracks it', async (t, sim) => {
  const files = { 'site/a': '1', 'site/app.db': '\0seed', 'site/pg/control': '\0seed', 'site/pg/table': '\0seed' }
  const repository = new Repository(sim, './site:/www', files)
  await repository.clone().succeed('deploy')
  for (const name of ['app.db-wal', 'pg/control']) web(sim).files.write(`/www/${name}`, '\0rows')
  repository.commit({ 'site/app.db': '\0other' })
  t.regex(await repository.clone().succeed('deploy'), /has changed both here and in the cluster/)
  repository.commit({}, 'site/app.db')
  await repository.clone().succeed('deploy')
  repository.commit({}, 'site/pg')
  t.regex((await repository.clone().run('deploy')).stderr, /would not send your changes of .\/site\/pg\/table/)
  repository.commit({}, 'site')
  await repository.clone().succeed('deploy')
  for (const name of ['app.db', 'pg/table']) t.is(web(sim).files.read(`/www/${name}`), '\0seed')
})

testOn(
  'm1',
  'a tracked file that a container changes during the deploy stays, and the deploy fails',
  async (t, sim) => {
    const repository = new Repository(sim, './site:/www', { 'site/dump': '1' })
    await repository.clone().succeed('deploy')
    const { files } = web(sim)
    files.write('/www/cache', 'written')
    repository.commit({ 'site/dump': '2' })
    const stop = sim.onCommit(() => {
      if (sim.view().list('deployment').length < 2) return
      stop()
      files.write('/www/dump', 'saved')
    })
    const { status, stderr } = await repository.clone().run('deploy')
    t.is(status, 1)
    t.regex(stderr, /.\/site was changed by a container during the deploy/)
    t.is(web(sim).files.read('/www/dump'), 'saved')
  },
)

testOn('m1', "a sealed copy from a new clone gets git's deletions, and runs a tool without --yes", async (t, sim) => {
  const image = `${REPOSITORY}:1`
  const services = {
    web: { image, restart: 'always', volumes: ['./site:/www'] },
    tool: { image, profiles: ['tools'], volumes: ['./site:/www'] },
  }
  const files = { 'compose.yaml': JSON.stringify({ name: 'shop', services }), 'site/a': '1', 'site/debug': '1' }
  const repository = new Repository(sim, '', files)
  repository.commit({
    'compose.shoal.yaml': 'x-shoal: { volume_labels: { shoal.size: 256M, shoal.restore-points: 1d } }',
  })
  await repository.laptop.succeed('deploy')
  repository.commit({ 'site/a': '2' }, 'site/debug')
  const clone = repository.clone()
  await clone.succeed('deploy -p staging --copy-of shop')
  t.deepEqual(sim.containers('staging_web')[0]!.files.list('/www'), ['a'])

  await clone.succeed('deploy --no-rehearse')
  await clone.succeed('volume restore --point latest --into staging_data.group shop_data.group')
  t.regex((await clone.run('volume restore --point latest shop_data.group')).stderr, /confirm, or use --force/)

  t.regex((await clone.run('compose run tool')).stderr, /add --yes/)
  const command = clone.start('compose -p staging run tool')
  sim.clock.after(20_000, () => command.kill())
  t.regex((await command.ended).stderr, /The container runs on/)
})

testOn('m1', 'without git, a binary file that has changed only here is refused as a text file is', async (t, sim) => {
  const video = '\0'.repeat(10_000_001)
  const files = { 'site/prices.pdf': '\0old', 'site/app.db': '\0seed', 'site/video': video }
  const project = new Checkout(sim, 'shop', { ...composeFile('./site:/www'), ...files })
  const refusal = async (): Promise<string> => (await project.run('deploy')).stderr
  await project.succeed('deploy --data copy')
  web(sim).files.write('/www/app.db', '\0rows')
  project.write({ 'site/app.db': '\0local' })
  t.regex(await project.succeed('deploy'), /has changed both here and in the cluster/)
  const other = new Checkout(sim, 'bob/shop', { ...composeFile('./site:/www'), ...files })
  utimesSync(`${other.directory}/site/video`, 1, 1)
  await other.succeed('deploy')
  other.write({ 'site/video': `1${video.slice(1)}` })
  t.regex((await other.run('deploy')).stderr, /would not send your changes of .\/site\/video,/)

  const caches = Object.fromEntries(Array.from({ length: 120 }, (_, i) => [`site/${i}.pyc`, '\0']))
  project.write({ ...caches, 'site/prices.pdf': '\0new' })
  t.regex(await refusal(), /would not send .*"shoal protect --follow .\/site\/prices.pdf"/)
  await project.succeed('protect --follow ./site/prices.pdf')
  await project.succeed('deploy')
  t.deepEqual([web(sim).files.read('/www/prices.pdf'), web(sim).files.read('/www/app.db')], ['\0new', '\0rows'])

  utimesSync(`${project.directory}/site/video`, 1, 1)
  t.regex(await refusal(), /would not send your changes of .\/site\/video,/)
  rmSync(`${project.directory}/site/video`)
  t.regex(await refusal(), /would not send your changes of .\/site\/video,/)
})
