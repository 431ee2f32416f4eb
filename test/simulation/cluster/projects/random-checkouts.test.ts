// One commit of a project with stored variables, deployed from checkouts that differ at random in what their machines have.
// CHECKOUTS_SEED chooses another seed, and CHECKOUTS the number of checkouts.
import { seededRng } from '../../../../src/common/rng.js'
import { servicesOf } from '../../../../src/manager/deploys/stacks/steps.js'
import type { GitCheckout } from '../operator/git-checkout.js'
import { LFS_ATTRIBUTES, lfsPointer, Repository, SERVER } from './repository.js'
import { testOn } from './test-on.js'

const SEED = Number(process.env.CHECKOUTS_SEED ?? 1)
const CHECKOUTS = Number(process.env.CHECKOUTS ?? 12)

const compose = (domain: string): string =>
  JSON.stringify({
    name: 'shop',
    services: {
      web: {
        ...SERVER,
        image: undefined,
        build: { context: '.', args: ['KEY'] },
        environment: ['KEY', `DEBUG=\${DEBUG:-0}`],
        volumes: ['./site:/site:ro', './conf:/conf'],
        labels: { 'shoal.domain': `${domain}:80` },
      },
      seed: { ...SERVER, profiles: ['dev'] },
    },
  })

const FILES = {
  ...LFS_ATTRIBUTES,
  'compose.yaml': compose('shop.internal'),
  'dev.yaml': 'services: { web: { command: [develop] } }',
  Dockerfile: `FROM ${SERVER.image}\nCOPY . /app`,
  '.dockerignore': '.git\n**/.git\nsite\nconf',
  '.gitignore': '.env*\n*.override.yaml',
  'logo.jpg': 'logo',
  'docs/index': 'docs',
  'site/index': 'index',
  'site/photo.jpg': 'photo',
  'site/help/index': 'help',
  'conf/main': 'main',
  'conf/icon.jpg': 'icon',
}

/** The machine of one checkout. */
interface Machine {
  readonly checkout: GitCheckout
  readonly dotEnv: string[]
  readonly shell: Record<string, string>
}

/** The ways in which a machine differs. `cause` is in the message of a refusal that it may lead to. */
const DIFFERENCES: Record<string, { readonly cause?: RegExp; apply(machine: Machine): unknown }> = {
  'an older commit': { cause: /older than commit/, apply: ({ checkout }) => checkout.git('checkout', 'origin/older') },
  'a sparse build': {
    cause: /last build of web had .*docs/,
    apply: ({ checkout }) => checkout.git('sparse-checkout', 'set', '--no-cone', '/*', '!/docs'),
  },
  'a sparse mount': {
    apply: ({ checkout }) => checkout.git('sparse-checkout', 'set', '--no-cone', '/*', '!/site/help'),
  },
  'no submodule in the build': {
    cause: /last build of web had .*plugin/,
    apply: ({ checkout }) => checkout.git('submodule', 'deinit', '--force', 'plugin'),
  },
  'no submodule in a mount': { apply: ({ checkout }) => checkout.git('submodule', 'deinit', '--force', 'site/theme') },
  'a pointer in the build': {
    cause: /last build of web had .*logo.jpg/,
    apply: ({ checkout }) => checkout.edit({ 'logo.jpg': lfsPointer('logo') }),
  },
  'pointers in mounts': {
    apply: ({ checkout }) =>
      checkout.edit({ 'site/photo.jpg': lfsPointer('photo'), 'conf/icon.jpg': lfsPointer('icon') }),
  },
  'another domain': {
    cause: /would replace that with other.internal/,
    apply: ({ checkout }) => checkout.edit({ 'compose.yaml': compose('other.internal') }),
  },
  'an override file': {
    apply: ({ checkout }) =>
      checkout.edit({ 'compose.override.yaml': 'services: { web: { environment: [DEBUG=1] } }' }),
  },
  'other .env files': {
    apply: ({ checkout }) => checkout.edit({ '.env.local': 'KEY=1', 'site/.env': 'KEY=2', 'conf/.env.test': 'KEY=3' }),
  },
  'values in .env': { apply: ({ dotEnv }) => dotEnv.push('KEY=test', 'DEBUG=1') },
  'a profile in .env': { apply: ({ dotEnv }) => dotEnv.push('COMPOSE_PROFILES=dev') },
  'files in .env': { apply: ({ dotEnv }) => dotEnv.push('COMPOSE_FILE=compose.yaml:dev.yaml') },
  'an exported .env': {
    apply: ({ dotEnv, shell }) => Object.assign(shell, Object.fromEntries(dotEnv.map((line) => line.split('=')))),
  },
  'a profile in the shell': { apply: ({ shell }) => Object.assign(shell, { COMPOSE_PROFILES: '*' }) },
  'a CI job': { apply: ({ shell }) => Object.assign(shell, { CI: 'true' }) },
}

testOn('m1', `a deploy from another checkout changes nothing, or names the cause (seed ${SEED})`, async (t, sim) => {
  const rng = seededRng(SEED)
  const repository = new Repository(sim, FILES)
  for (const path of ['plugin', 'site/theme']) repository.addSubmodule(path)
  repository.laptop.git('branch', 'older')
  repository.laptop.commit({ 'site/index': 'new' })
  const first = repository.clone('--recurse-submodules')
  await first.succeed('env set KEY=live')
  await first.succeed('deploy')
  const state = (): unknown => [
    servicesOf(sim.view(), 'shop').map(({ spec }) => spec),
    sim.containers().map(({ id }) => id),
  ]
  const deployed = state()
  const statuses = new Set<number>()

  for (let i = 0; i < CHECKOUTS; i++) {
    const machine: Machine = { checkout: repository.clone('--recurse-submodules'), dotEnv: [], shell: {} }
    const chosen = Object.entries(DIFFERENCES).filter(([, { cause }]) => rng.random() < (cause ? 0.1 : 0.45))
    for (const [, { apply }] of chosen) apply(machine)
    if (machine.dotEnv.length > 0) machine.checkout.edit({ '.env': machine.dotEnv.join('\n') })
    // After a first deploy, the checkout is the one that has deployed last.
    for (const _ of rng.random() < 0.5 ? [1] : [1, 2]) {
      const { status, stdout, stderr } = await machine.checkout.run('deploy', { env: machine.shell })
      const message = `with ${chosen.map(([name]) => name).join(', ')}:\n${stdout}${stderr}`
      t.deepEqual(state(), deployed, message)
      const causes = chosen.flatMap(([, { cause }]) => cause ?? [])
      const namesCause = [...causes, /has changed files, but is incomplete/].some((cause) => cause.test(stderr))
      t.true(status === 0 || (status === 1 && causes.length > 0 && namesCause), message)
      statuses.add(status)
    }
  }
  t.deepEqual([...statuses].sort(), [0, 1])
})
