import test, { type ExecutionContext } from 'ava'
import {
  type Container,
  configHash,
  containerBody,
  type Existing,
  hashVersion,
  imageOf,
  injectedFiles,
  LABEL,
  type Plan,
  type PlanOptions,
  type Project,
  planUp,
  stepText,
} from '../../src/compose/index.js'
import { readCases, readRecorded } from './cases.js'
import { loadCase, projectOf } from './support.js'

const OPTIONS: PlanOptions = {
  recreate: 'changed',
  recreateDependencies: 'changed',
  named: [],
  starts: true,
  removesOrphans: false,
}

const container = (
  p: Project,
  service: string,
  number: number,
  more: Partial<Container> & { readonly hash?: string } = {},
): Container => ({
  Id: `${service}${number}`.padEnd(64, '0'),
  Names: [`/${p.name}-${service}-${number}`],
  State: 'running',
  Labels: {
    [LABEL.project]: p.name,
    [LABEL.service]: service,
    [LABEL.number]: String(number),
    [LABEL.hash]: more.hash ?? configHash(p.services[service]!),
    [LABEL.isOneOff]: 'False',
  },
  ...more,
})

/** Everything that is not a container is there. */
function existing(p: Project, containers: readonly Container[], more: Partial<Existing> = {}): Existing {
  const labelled = (all: Readonly<Record<string, { name?: string }>>) =>
    Object.values(all).map((r) => ({ Name: r.name!, Id: r.name!, Labels: { [LABEL.project]: p.name } }))
  const images = Object.fromEntries(Object.keys(p.services).map((s) => [imageOf(p, s), 'sha256:1']))
  return { containers, networks: labelled(p.networks), volumes: labelled(p.volumes), images, ...more }
}

const steps = (plan: Plan): string[] => plan.steps.map(stepText)

const THREE = `
services:
  web: {image: web, depends_on: {api: {condition: service_started, restart: true}}}
  api: {image: api, depends_on: [db]}
  db: {image: db}
`

test('a project that docker compose made needs nothing', (t) => {
  const recorded = readRecorded()
  let checked = 0
  const skipped = new Set(['dates', 'x-keys-in-maps', 'quoted-mode'])
  for (const c of readCases()) {
    const known = recorded[c.name]
    if (!known || skipped.has(c.name)) continue
    const p = loadCase(c)
    const services = Object.keys(known.hashes).filter(
      (s) => (p.services[s]!.scale ?? p.services[s]!.deploy?.replicas ?? 1) === 1,
    )
    const only = { ...p, services: Object.fromEntries(services.map((s) => [s, p.services[s]!])) }
    const all = services.map((s) => {
      const made = container(only, s, 1, {
        hash: known.hashes[s]!,
        Names: [`/${p.services[s]!.container_name ?? `${p.name}-${s}-1`}`],
      })
      return { ...made, Id: known.ids?.[s] ?? made.Id }
    })
    t.deepEqual(steps(planUp(only, existing(only, all), OPTIONS)), [], c.name)
    checked += services.length
  }
  t.true(checked > 250, `${checked} services`)
})

test('an empty engine gets all, and starts it in order', (t) => {
  const p = projectOf(THREE)
  const plan = planUp(p, existing(p, [], { networks: [] }), OPTIONS)
  t.deepEqual(steps(plan), [
    'Network p_default  Create',
    'Container p-db-1  Create',
    'Container p-db-1  Start',
    'Container p-api-1  Create',
    'Container p-api-1  Start',
    'Container p-web-1  Create',
    'Container p-web-1  Start',
  ])
  const start = plan.steps.find((s) => s.id === 'start p-web-1')!
  t.deepEqual(start.after, ['start p-api-1', 'create p-web-1'])
  // Creating waits for the network alone.
  t.deepEqual(plan.steps.find((s) => s.id === 'create p-web-1')!.after, ['network default'])
})

test('a changed service is made anew; who asked for it is restarted, others are left alone', (t) => {
  const p = projectOf(THREE)
  const all = [container(p, 'web', 1), container(p, 'api', 1, { hash: 'old' }), container(p, 'db', 1)]
  t.deepEqual(steps(planUp(p, existing(p, all), OPTIONS)), [
    'Container p-api-1  Recreate',
    'Container p-api-1  Start',
    'Container p-web-1  Restart',
  ])
  t.deepEqual(steps(planUp(p, existing(p, all), { ...OPTIONS, recreate: 'never', recreateDependencies: 'never' })), [])
})

test('a new image makes a service anew', (t) => {
  const p = projectOf('services: {a: {image: a}}')
  const made = container(p, 'a', 1)
  const old = { ...made, Labels: { ...made.Labels, [LABEL.image]: 'sha256:0' } }
  t.deepEqual(steps(planUp(p, existing(p, [old]), OPTIONS)), ['Container p-a-1  Recreate', 'Container p-a-1  Start'])
})

test('new containers get the hashes of the newest docker compose that is installed or made the others', (t) => {
  const p = projectOf(THREE)
  t.is(planUp(p, existing(p, []), OPTIONS).version, '2.26.1')
  t.is(hashVersion([], '5.5.1'), '5.5.1')
  const db = container(p, 'db', 1)
  const later = { ...db, Labels: { ...db.Labels, [LABEL.version]: '2.40.0' } }
  t.is(planUp(p, existing(p, [later]), OPTIONS).version, '2.40.0')
  t.is(hashVersion([db, later], '2.26.0'), '2.40.0')
  t.is(hashVersion([db, later], '5.5.1'), '5.5.1')
  t.is(hashVersion([db], '2.26.0'), '2.26.0')
})

test('a container that docker compose made for a part of the project stays', (t) => {
  const p = projectOf('services: {a: {image: a, depends_on: [b, c]}, b: {image: b}, c: {image: c}}')
  const part = projectOf('services: {a: {image: a, depends_on: [b]}, b: {image: b}}')
  const made = container(p, 'a', 1, { hash: configHash(part.services.a!) })
  const planned = (dependencies: string): string[] => {
    const a = { ...made, Labels: { ...made.Labels, [LABEL.dependencies]: dependencies } }
    return steps(planUp(p, existing(p, [a, container(p, 'b', 1), container(p, 'c', 1)]), OPTIONS))
  }
  t.deepEqual(planned('b:service_started:false'), [])
  t.is(planned('b:service_started:false,c:service_started:false')[0], 'Container p-a-1  Recreate')
})

function scaled(
  t: ExecutionContext,
  wanted: number,
  numbers: readonly [number, string?][],
  expected: readonly string[],
): void {
  const p = projectOf(`services: {a: {image: a, scale: ${wanted}}}`)
  const all = numbers.map(([n, hash]) => container(p, 'a', n, hash ? { hash } : {}))
  t.deepEqual(steps(planUp(p, existing(p, all), OPTIONS)), expected)
}
test('scale: up goes on counting', scaled, 3, [[1], [4]], ['Container p-a-5  Create', 'Container p-a-5  Start'])
test(
  'scale: down takes the last numbers',
  scaled,
  1,
  [[1], [2], [3]],
  ['Container p-a-2  Remove', 'Container p-a-3  Remove'],
)
test('scale: down takes outdated ones first', scaled, 1, [[1, 'old'], [2]], ['Container p-a-1  Remove'])
test('scale: nothing left', scaled, 0, [[1]], ['Container p-a-1  Remove'])

test('who shares a namespace is made anew with its owner', (t) => {
  const p = projectOf('services: {a: {image: a}, b: {image: b, network_mode: "service:a"}}')
  const all = [container(p, 'a', 1, { hash: 'old' }), container(p, 'b', 1)]
  const plan = planUp(p, existing(p, all), OPTIONS)
  t.deepEqual(steps(plan).slice(0, 3), [
    'Container p-a-1  Recreate',
    'Container p-a-1  Start',
    'Container p-b-1  Recreate',
  ])
  t.true(plan.steps.find((s) => s.id === 'create p-b-1')!.after.includes('create p-a-1'))
})

test('containers of services that are gone are reported, or removed', (t) => {
  const p = projectOf('services: {a: {image: a}}')
  const gone = {
    ...container(p, 'a', 1),
    Id: 'x',
    Names: ['/p-old-1'],
    Labels: { ...container(p, 'a', 1).Labels, [LABEL.service]: 'old' },
  }
  const all = existing(p, [container(p, 'a', 1), gone])
  t.regex(planUp(p, all, OPTIONS).warnings.join(), /p-old-1.*--remove-orphans/)
  t.deepEqual(steps(planUp(p, all, { ...OPTIONS, removesOrphans: true })), ['Container p-old-1  Remove'])
})

test('an exchange that was cut short is finished', (t) => {
  const p = projectOf('services: {a: {image: a}}')
  const old = container(p, 'a', 1, { hash: 'old' })
  const half = { ...container(p, 'a', 1), Id: 'new', Names: [`/${old.Id.slice(0, 12)}_p-a-1`], State: 'created' }
  const plan = planUp(p, existing(p, [old, half]), OPTIONS)
  t.deepEqual(steps(plan), ['Container p-a-1  Remove', 'Container p-a-1  Rename', 'Container p-a-1  Start'])
  t.deepEqual(plan.steps[1]!.after, [`remove ${old.Id}`])
  t.deepEqual(plan.steps[2]!.after, ['rename p-a-1'])
})

test('networks are made before volumes: by them what was cut short is found', (t) => {
  const p = projectOf('services: {a: {image: a, volumes: ["data:/d"]}}\nvolumes: {data: }')
  const plan = planUp(p, existing(p, [], { networks: [], volumes: [] }), OPTIONS)
  t.deepEqual(plan.steps.find((s) => s.id === 'volume data')!.after, ['network default'])
})

test("another project's volume is reported", (t) => {
  const p = projectOf('services: {a: {image: a, volumes: ["data:/d"]}}\nvolumes: {data: {name: shared}}')
  const volumes = [{ Name: 'shared', Labels: { [LABEL.project]: 'other' } }]
  t.regex(
    planUp(p, existing(p, [container(p, 'a', 1)], { volumes }), OPTIONS).warnings.join(),
    /volume shared belongs to the project other/,
  )
})

test('with a read-only root, a secret or config that must be copied is refused by name', (t) => {
  const copied = (uses: string) => {
    const text = `services: {app: {image: a, read_only: true, ${uses}}}
secrets: {f: {file: f}, e: {environment: WORD}}
configs: {c: {content: text}}
`
    const p = projectOf(text, {}, { environment: { WORD: 'word' } })
    return injectedFiles(p, p.services.app!)
  }
  t.deepEqual(copied('secrets: [f]'), [])
  t.throws(() => copied('secrets: [f, e]'), { message: /the secret e cannot be copied .* give it a "file"/ })
  t.throws(() => copied('configs: [c]'), { message: /the config c cannot be copied/ })
})

test('a container is recreated when the content of a secret or config that was copied into it has changed', (t) => {
  const project = (content: string, environment: Record<string, string>): Project =>
    projectOf(
      `services: {app: {image: a, secrets: [s], configs: [c]}}\nsecrets: {s: {environment: WORD}}\nconfigs: {c: {content: ${content}}}`,
      {},
      { environment },
    )
  const first = project('one', { WORD: 'one' })
  const { Labels } = containerBody(first, {
    service: 'app',
    number: 1,
    name: 'app',
    image: { name: 'a', id: 'sha256:1', volumes: [] },
    replaces: null,
    containers: () => [],
    oneOff: null,
    version: hashVersion([]),
    envFiles: [],
    readFile: () => '',
  }) as Pick<Container, 'Labels'>
  const isKept = (p: Project, more: Partial<Container> = { Labels }): boolean =>
    planUp(p, existing(p, [container(first, 'app', 1, more)]), OPTIONS).steps.length === 0
  t.true(isKept(first))
  t.false(isKept(project('two', { WORD: 'one' })))
  t.false(isKept(project('one', { WORD: 'two' })))
  t.true(isKept(project('one', {})), 'the variable is only needed to create a container')
  t.true(isKept(project('two', { WORD: 'two' }), {}), 'docker compose sets no such label')
})

test('a container is recreated when a volume, a network or the file of a secret has another name', (t) => {
  const file = `services: {a: {image: a, volumes: ["data:/data/"], secrets: [token]}}
volumes: {data: {name: data1}}
networks: {default: {name: net1}}
secrets: {token: {file: ./token1}}`
  const made = container(projectOf(file), 'a', 1, {
    Mounts: [
      { Type: 'volume', Name: 'data1', Source: '/volumes/data1', Destination: '/data', RW: true },
      { Type: 'bind', Source: '/p/token1', Destination: '/run/secrets/token', RW: false },
    ],
    NetworkSettings: { Networks: { net1: { NetworkID: '0123456789abcdef' }, connectedByHand: {} } },
  })
  const plan = (text: string): string[] => {
    const p = projectOf(text)
    return steps(planUp(p, existing(p, [made]), OPTIONS))
  }
  t.deepEqual(plan(file), [])
  t.deepEqual(plan(file.replace('name: net1', 'external: true, name: 0123456789ab')), [])
  for (const name of ['data', 'net', 'token'])
    t.deepEqual(
      plan(file.replace(`${name}1`, `${name}2`)),
      ['Container p-a-1  Recreate', 'Container p-a-1  Start'],
      name,
    )
})

test('anonymous volumes are taken over however their paths are written', (t) => {
  const p = projectOf(
    'services: {a: {image: a, volumes: [{type: volume, target: /own/}, "named:/named"]}}\nvolumes: {named: {}}',
  )
  const Mounts = ['data', 'own', 'named'].map((n) => ({
    Type: 'volume',
    Name: `old-${n}`,
    Source: '',
    Destination: `/${n}`,
    RW: true,
  }))
  const { HostConfig } = containerBody(p, {
    service: 'a',
    number: 1,
    name: 'p-a-1',
    image: { name: 'a', id: 'sha256:1', volumes: ['/data/', '/named/'] },
    replaces: container(p, 'a', 1, { Mounts }),
    containers: () => [],
    oneOff: null,
    version: '2.26.1',
    envFiles: [],
    readFile: () => '',
  }) as { HostConfig: { Mounts: { Source: string; Target: string }[] } }
  t.deepEqual(
    HostConfig.Mounts.map((m) => `${m.Source}:${m.Target}`),
    ['old-data:/data', 'old-own:/own', 'p_named:/named'],
  )
})

test('a stopped container whose network was pruned starts once that is created again', (t) => {
  const p = projectOf('services: {a: {image: a}}')
  const plan = planUp(p, existing(p, [container(p, 'a', 1, { State: 'exited' })], { networks: [] }), OPTIONS)
  t.deepEqual(plan.steps.find((s) => s.id === 'start p-a-1')!.after, ['network default'])
})

test('a container stops after its dependents, and nothing starts before all replaced ones have ended', (t) => {
  const p = projectOf(
    'name: p\nservices: {db: {image: i}, job: {image: i, depends_on: [db]}, web: {image: i, depends_on: [job]}, kept: {image: i, depends_on: [db]}}',
  )
  const containers = [
    ...['db', 'job', 'web'].map((name) => container(p, name, 1, { hash: 'old' })),
    container(p, 'kept', 1),
  ]
  const { steps } = planUp(p, { containers, networks: [], volumes: [], images: {} }, OPTIONS)
  const stopsFirst = steps.flatMap((step) =>
    step.do === 'create' ? [step.stopsFirst?.flat().map((c) => c.Labels[LABEL.service])] : [],
  )
  t.deepEqual(stopsFirst, [['web', 'job'], ['web'], undefined])
  t.true(steps.find(({ id }) => id === 'start p-job-1')!.after.includes('create p-web-1'))
})
