// What one machine happens to have or to lack changes a stack only if its user has said so (docs/reference/project-record.md).
import { renameSync } from 'node:fs'
import { FEATURES } from '../../../../src/common/rules/features.js'
import { LISTED_FILES_MAX } from '../../../../src/common/rules/source-files.js'
import { requireStoredFeatures } from '../../../../src/manager/derived-state/stored-features.js'
import { Checkout } from '../operator/checkout.js'
import type { Simulation } from '../simulation.js'
import { composeFile, fileOf, LFS_ATTRIBUTES, lfsPointer, Repository, refusal, SERVER } from './repository.js'
import { testOn } from './test-on.js'

const CI = { env: { CI: 'true' } }
const DEBUG = { 'compose.override.yaml': 'services: { web: { environment: { DEBUG: 1 } } }' }
const DOCKERFILE = `FROM ${SERVER.image}\nCOPY . /app`
const BUILT = { ...SERVER, image: undefined, build: '.' }

const envOf = (sim: Simulation): string => sim.service('shop_web')!.spec!.task!.container!.env.toSorted().join(' ')

testOn('m1', 'another repository does not take a stack', async (t, sim) => {
  const files = composeFile({ web: SERVER })
  const acme = new Repository(sim, files)
  const zeta = new Repository(sim, { ...files, zeta: '' })
  await acme.laptop.succeed('deploy')
  await acme.clone('--depth=1').succeed('deploy')
  for (const line of ['deploy', 'deploy --yes', 'deploy --dry-run'])
    t.regex(await refusal(zeta.laptop, line), /from another repository.*a name of its own.*--allow-stale/, line)
  t.regex(await refusal(zeta.laptop, 'env set KEY=zeta'), /from another repository.*add -p shop$/m)
  t.deepEqual(sim.view().list('stackEnv'), [])
  await zeta.laptop.succeed('env ls -p shop')
  await zeta.laptop.succeed('deploy -p zeta')
  await zeta.laptop.succeed('deploy --allow-stale')
  t.regex(await refusal(acme.laptop, 'deploy'), /from another repository/)
  const older = FEATURES.filter((name) => name !== 'local-files')
  t.throws(() => requireStoredFeatures(sim.view(), 'm2', older), { message: /repositories and local files/ })
})

testOn('m1', 'only the last checkout replaces all domains of a stack', async (t, sim) => {
  const site = (domains: string) => composeFile({ web: { ...SERVER, labels: { 'shoal.domain': domains } } })
  const acme = new Checkout(sim, 'acme/shop', site('a.internal:80'))
  const zeta = new Checkout(sim, 'zeta/shop', site('z.internal:80'))
  await acme.succeed('deploy')
  t.regex(await refusal(zeta, 'deploy --yes'), /with a.internal, .* with z.internal.*a name of its own.*--allow-stale/)
  zeta.write(site('a.internal:80,z.internal:80'))
  await zeta.succeed('deploy')
  zeta.write(site('y.internal:80'))
  await zeta.succeed('deploy')
  await acme.succeed('deploy --allow-stale')
})

testOn('m1', 'only a checkout that is known to be of the same repository removes all domains', async (t, sim) => {
  const acme = new Repository(sim, composeFile({ web: { ...SERVER, labels: { 'shoal.domain': 'a.internal:80' } } }))
  await acme.laptop.succeed('deploy')
  const zeta = new Repository(sim, composeFile({ web: SERVER }))
  t.regex(await refusal(zeta.clone('--depth=1'), 'deploy --yes'), /would leave it without a domain.*a name of its own/)
  acme.laptop.commit(composeFile({ web: SERVER }))
  await acme.clone().succeed('deploy --yes')
})

testOn('m1', 'a new stack is pointed to another only from its repository or directory', async (t, sim) => {
  const services = { web: { ...SERVER, volumes: ['data:/data'] } }
  const files = { 'compose.yaml': JSON.stringify({ services, volumes: { data: null } }) }
  const lawyer = new Checkout(sim, 'lawyer', files)
  await lawyer.succeed('deploy')
  t.notRegex(await new Checkout(sim, 'bakery', files).succeed('deploy --dry-run'), /add -p/)
  const cwd = `${lawyer.directory}-2`
  renameSync(lawyer.directory, cwd)
  t.regex(await lawyer.succeed('deploy --dry-run', { cwd }), /add -p lawyer$/m)
  const repository = new Repository(sim, files)
  await repository.laptop.succeed('deploy')
  t.regex(await repository.clone().succeed('deploy --dry-run'), /add -p checkout-\d+$/m)
})

testOn('m1', "another checkout's override file is read only if -f names it", async (t, sim) => {
  const repository = new Repository(sim, { ...composeFile({ web: SERVER }), '.gitignore': '*.override.*' })
  await repository.clone().succeed('deploy')
  const [ann, bob] = [repository.clone(), repository.clone()]
  ann.edit(DEBUG)
  // The second deploy is one of the checkout that has deployed last.
  for (const _ of [1, 2]) t.regex(await ann.succeed('deploy'), /WARNING: compose.override.yaml is left out.* -f /)
  t.is(envOf(sim), '')
  await ann.succeed('deploy -f compose.yaml -f compose.override.yaml')
  ann.edit({ 'compose.override.yaml': DEBUG['compose.override.yaml'].replace('1', '2') })
  await ann.succeed('deploy')
  t.is(envOf(sim), 'DEBUG=2')

  t.regex(await refusal(bob, 'deploy'), /the last deploy has read compose.override.yaml/)
  bob.edit(DEBUG)
  t.regex(await refusal(bob, 'deploy --yes'), /differs from .* -f compose.yaml -f compose.override.yaml"/)
  bob.edit({ 'compose.override.yaml': `# Ann's\r\n${DEBUG['compose.override.yaml'].replace('1', '2')}\r\n` })
  await bob.succeed('deploy')
  repository.laptop.commit({ ...DEBUG, '.gitignore': '' })
  await repository.clone().succeed('deploy')
  t.is(envOf(sim), 'DEBUG=1')
})

testOn('m1', "another checkout's .env chooses no profile and no file", async (t, sim) => {
  const services = { web: SERVER, seed: { ...SERVER, profiles: ['dev'] }, queue: { ...SERVER, profiles: ['live'] } }
  const repository = new Repository(sim, { ...composeFile(services), 'dev.yaml': DEBUG['compose.override.yaml'] })
  const live = { env: { COMPOSE_PROFILES: 'live' } }
  await repository.clone().succeed('deploy', live)
  const ann = repository.clone()
  ann.edit({ '.env': 'COMPOSE_PROFILES=dev\nCOMPOSE_FILE=compose.yaml:dev.yaml' })
  for (const _ of [1, 2]) t.regex(await ann.succeed('deploy'), /dev.yaml is left out.*profile dev is left out/s)
  t.deepEqual([envOf(sim), Boolean(sim.service('shop_seed'))], ['', false])
  t.notRegex(await repository.clone().succeed('deploy', live), /WARNING|Keep/)
  ann.edit({ '.env': 'COMPOSE_FILE=dev.yaml' })
  t.regex(await refusal(ann, 'deploy -p shop'), /COMPOSE_FILE in the local .env names dev.yaml/)
  repository.laptop.commit({ '.env': 'COMPOSE_PROFILES=dev' })
  await repository.clone().succeed('deploy')
  t.truthy(sim.service('shop_seed'))
})

testOn('m1', 'a first deploy on a terminal asks about local files and profiles', async (t, sim) => {
  const { laptop } = new Repository(sim, composeFile({ web: SERVER, seed: { ...SERVER, profiles: ['dev'] } }))
  laptop.edit({ ...DEBUG, '.env': 'COMPOSE_PROFILES=dev' })
  const output = await laptop.succeed('deploy', { answers: ['y', 'n'] })
  t.regex(output, /local file compose.override.yaml too\? .* profile dev from COMPOSE_PROFILES too\?/)
  t.notRegex(await laptop.succeed('deploy', { answers: [] }), /\[y\/N]/)
  t.deepEqual([envOf(sim), Boolean(sim.service('shop_seed'))], ['DEBUG=1', false])
})

testOn('m1', "a terminal asks before it replaces another checkout's values", async (t, sim) => {
  const files = (V: number) =>
    composeFile({ web: { ...SERVER, env_file: 'web.env', environment: { V, URL: '/$KEY' } } })
  const ann = new Checkout(sim, 'ann/shop', { ...files(1), '.env': 'KEY=live', 'web.env': 'MAIL=live' })
  const bob = new Checkout(sim, 'bob/shop', { ...files(2), '.env': 'KEY=test', 'web.env': 'MAIL=test' })
  await ann.succeed('deploy')
  t.regex(await refusal(bob, 'deploy', { answers: ['n'] }), /this machine's values of KEY, MAIL\?/)
  t.regex(await refusal(bob, 'env import'), /does not have the deployed values of KEY: .*--force/)
  bob.write({ '.env': 'KEY=live', 'web.env': 'MAIL=live' })
  await bob.succeed('deploy', { answers: [] })
  bob.write({ '.env': 'KEY=next' })
  await bob.succeed('deploy', { answers: [] })
  t.is(envOf(sim), 'MAIL=live URL=/next V=2')
  await ann.succeed('env import --force')
})

testOn('m1', 'a shell that repeats the local .env replaces no stored value, and no value is cut', async (t, sim) => {
  const services = { web: { ...SERVER, environment: ['KEY', 'TAG', 'DEBUG=$DEBUG'] } }
  const ann = new Checkout(sim, 'shop', { ...composeFile(services), '.env': 'HASH=$2y$10$abcdef' })
  for (const line of ['env import', 'env set KEY=live'])
    t.regex((await ann.run(line)).stderr, /.env:1: a variable in the value of HASH is not set.*single quotes/)
  t.deepEqual(sim.view().list('stackEnv'), [])
  await ann.succeed('env set KEY=live HASH=x')
  ann.write({ '.env': `KEY=test\nDEBUG=1\nTAG=\${TAG:-latest}` })
  t.notRegex(await ann.succeed('deploy', { env: { KEY: 'test', DEBUG: '1', TAG: '2' } }), /shell overrides/)
  t.is(envOf(sim), 'DEBUG= KEY=live TAG=2')
})

for (const [title, web] of [
  ['a build', BUILT],
  ['a read-only directory', { ...SERVER, volumes: ['.:/app:ro'] }],
  ['a writable directory', { ...SERVER, volumes: ['./api:/app/api'] }],
] as const) {
  testOn('m1', `with stored variables, ${title} gets no ignored .env* file`, async (t, sim) => {
    const files = { ...composeFile({ web }), Dockerfile: DOCKERFILE, 'api/.env.example': 'tracked' }
    const { laptop } = new Repository(sim, { ...files, '.gitignore': '.env.local' })
    const read = (): unknown[] => ['example', 'local'].map((name) => fileOf(sim, `/app/api/.env.${name}`))
    laptop.edit({ 'api/.env.local': 'local' })
    await laptop.succeed('deploy')
    await laptop.succeed('env set KEY=live')
    t.regex(await refusal(laptop, 'deploy --yes'), /the stack has api\/.env.local .*--allow-missing api\/.env.local/)
    t.regex(await refusal(laptop, 'deploy', { answers: ['n'] }), /Deploy without api\/.env.local\?/)
    t.deepEqual(read(), ['tracked', 'local'])
    t.regex(await laptop.succeed('deploy --allow-missing api/.env.local'), /^Leave out api\/.env.local, which git/m)
    laptop.edit({ '.dockerignore': '!api', 'api/code': '' })
    await laptop.succeed('deploy')
    t.deepEqual(read(), ['tracked', null])
    laptop.edit({ '.dockerignore': '!**/.env.local' })
    await laptop.succeed('deploy')
    t.deepEqual(read(), ['tracked', 'local'])
  })
}

testOn('m1', 'a read-only directory keeps the mount point of the stored .env, from any checkout', async (t, sim) => {
  const web = { ...SERVER, volumes: ['.:/app:ro', '.:/plain:ro', './.env:/app/.env:ro'] }
  const repository = new Repository(sim, { ...composeFile({ web }), '.gitignore': '.env' })
  repository.laptop.edit({ '.env': 'KEY=test' })
  await repository.laptop.succeed('env set KEY=live')
  for (const checkout of [repository.laptop, repository.clone()]) {
    await checkout.succeed('deploy')
    t.deepEqual([fileOf(sim, '/app/.env'), fileOf(sim, '/plain/.env')], ['KEY=live\n', ''])
  }
})

for (const mount of [
  './site:/app/site:ro',
  './site:/app/site',
  './site/a.jpg:/app/site/a.jpg:ro',
  './site/a.jpg:/app/site/a.jpg',
]) {
  testOn('m1', `an LFS pointer replaces no file of ${mount}`, async (t, sim) => {
    const files = { ...LFS_ATTRIBUTES, 'site/a.jpg': 'picture', 'site/page': '1' }
    const repository = new Repository(sim, { ...composeFile({ web: { ...SERVER, volumes: [mount] } }), ...files })
    await repository.laptop.succeed('deploy')
    const ci = repository.clone()
    ci.edit({ 'site/a.jpg': lfsPointer('picture') })
    t.regex(await ci.succeed('deploy'), /WARNING: .* is incomplete here.* LFS objects/)
    ci.edit({ 'site/a.jpg': lfsPointer('another') })
    // A single writable file is compared with nothing.
    if (!mount.endsWith('.jpg')) t.regex(await refusal(ci, 'deploy'), /has changed files, but is incomplete here/)
    ci.edit({ 'site/a.jpg': lfsPointer('picture'), 'site/page': '2' })
    t.is((await ci.run('deploy')).status, mount.includes('.jpg') ? 0 : 1)
    t.is(fileOf(sim, '/app/site/a.jpg'), 'picture')
  })
}

testOn('m1', 'a build that lacks what the last one had is refused', async (t, sim) => {
  const files = {
    ...composeFile({ web: BUILT }),
    ...LFS_ATTRIBUTES,
    Dockerfile: DOCKERFILE,
    '.dockerignore': '.git\nart',
  }
  const repository = new Repository(sim, { ...files, 'a.jpg': 'picture', 'art/b.jpg': 'draft', 'docs/c': '' })
  repository.addSubmodule('theme')
  await repository.clone('--recurse-submodules').succeed('deploy')
  repository.addSubmodule('plugin')
  const ci = repository.clone('--depth=1')
  ci.edit({ 'a.jpg': lfsPointer('picture'), 'art/b.jpg': lfsPointer('draft') })
  for (const line of ['deploy --dry-run', 'deploy --yes'])
    t.regex(await refusal(ci, line), /last build of web had a.jpg, theme, .*"git lfs pull" and "git submodule update/)
  t.regex(await ci.succeed('deploy --allow-missing a.jpg --allow-missing theme'), /the build of web lacks plugin,/)
  ci.edit({ code: '2' })
  t.regex(await ci.succeed('deploy'), /WARNING: the build of web lacks a.jpg, plugin, theme,/)
  ci.git('sparse-checkout', 'set', '--no-cone', '/*', '!/docs')
  t.regex(await refusal(ci, 'deploy'), /last build of web had docs, .*--allow-missing docs$/m)
})

testOn('m1', "a CI job does not go back in the last job's directory, and git's failure is shown", async (t, sim) => {
  const { laptop } = new Repository(sim, composeFile({ web: SERVER }))
  laptop.commit({ code: '2' })
  await laptop.succeed('deploy', CI)
  laptop.git('checkout', 'HEAD~')
  t.regex(await refusal(laptop, 'deploy', CI), /older than commit/)
  await laptop.succeed('deploy')
  laptop.edit({ '.git/config': '[' })
  t.regex(await laptop.succeed('deploy'), /WARNING: git fails here.*bad config/)
})

testOn('m1', 'a backup key is saved and not printed, and a CI job has to name its file', async (t, sim) => {
  const job = new Checkout(sim, 'job')
  t.regex(await refusal(job, 'backup target add main /mnt/backups', CI), /was not added: .*--output FILE/)
  const output = await job.succeed('backup target add main /mnt/backups')
  t.regex(output, /Its key is in .*WARNING: the key is not printed/s)
  t.notRegex(output, /SHLKEY/)
  await job.succeed('backup target add --output other.key other /mnt/other', CI)
})

testOn('m1', 'of a path with too many files, those that git tracks are deployed beside data', async (t, sim) => {
  const files = { ...composeFile({ web: { ...SERVER, volumes: ['./app:/app'] } }), '.gitignore': 'node_modules' }
  const { laptop } = new Repository(sim, { ...files, 'app/a.js': '1', 'app/old.js': '1', 'app/state': '1' })
  // Only the simulated laptop gets these, which is quicker.
  const modules = Object.fromEntries(Array.from({ length: LISTED_FILES_MAX }, (_, i) => [`app/node_modules/${i}`, '']))
  const deploy = (): ReturnType<Checkout['run']> => {
    laptop.write(modules)
    return laptop.run('deploy --data copy')
  }
  laptop.edit({ 'app/node_modules/a': '' })
  t.is((await deploy()).status, 0)
  sim.containers('shop_web')[0]!.files.write('/app/state', 'written')
  laptop.commit({ 'app/a.js': '2', 'app/new.js': '2' }, 'app/old.js')
  t.regex(
    (await deploy()).stderr,
    /too many files to compare, so the deploy sends no change of those that git does not/,
  )
  t.deepEqual(
    ['a.js', 'new.js', 'old.js', 'state'].map((name) => fileOf(sim, `/app/${name}`)),
    ['2', '2', null, 'written'],
  )
  laptop.commit({ 'app/state': '2' })
  t.regex((await deploy()).stderr, /would not send your changes of .\/app\/state,/)
})
