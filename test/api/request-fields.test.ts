// Walks the Engine API's swagger file. Every query parameter has to be read. Every field of a body has to change what the
// backends get, or cause an error or a warning.
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { parse } from 'yaml'
import { type ServiceSpec, Task } from '#proto'
import { isKind } from '../../src/common/index.js'
import { containerBody } from '../../src/worker/executor/container-config.js'
import { type Outcome, RouteProbe } from '../support/route-probe.js'
import { needShared } from '../support/shared.js'
import { type Document, leaves, resolved, type Schema } from '../support/swagger-fields.js'

/** Fields without effect, with the reason. An entry that matches nothing fails the test. */
const WITHOUT_EFFECT: readonly (readonly [RegExp, string])[] = [
  [/^GET \/images\/x\/attestations /, 'the route answers 501'],
  [/^GET \/images\/json \?digests$/, 'digests are always in the response, as with dockerd'],
  [
    /^GET \/images\/(json|x\/json) \?(manifests|identity)$/,
    'optional in the response; Docker 29 always asks for manifests',
  ],
  [/^POST \/containers\/x\/start \?detachKeys$/, 'the keys belong to the attach request, as with dockerd'],
  [/ ArgsEscaped$/, 'only for Windows; Docker sets it in images for Linux too'],
  [/Configs\[\]\.Runtime$/, 'an empty object that says the same as a missing File'],
  [/Mounts\[\]\.Consistency$/, 'only for macOS'],
  [/^POST \/containers\/create HostConfig\.ContainerIDFile$/, 'the client writes the file'],
  [
    /^POST \/containers\/create Attach(Stdout|Stderr|Stdin)$/,
    'stored for the client, which decides what it attaches to',
  ],
  [
    /(EndpointsConfig\.\*|EndpointConfig)\.(EndpointID|Gateway|IPAddress|IPPrefixLen|IPv6Gateway|GlobalIPv6\w+)$/,
    'results of inspect that clients send back',
  ],
  [/^POST \/commit Attach(Stdout|Stderr|Stdin)$/, 'an image does not have them'],
  [/^POST \/swarm\/(init Spec\.|update )Name$/, 'the name is always "default", as with dockerd'],
]

/** Of these, the worker makes the container. */
const OF_CONTAINER =
  /^TaskTemplate\.(ContainerSpec\.(?!Secrets|Configs|StopGracePeriod)|Resources\.(Limits|Swap|Memory)|LogDriver)/
/** The calls that get a body as it is. */
const PASSED_ON = /^engine\.containers\.(create|update|commit|connect)$/

const SERVICE = {
  Name: 'x',
  TaskTemplate: { ContainerSpec: { Image: 'x' }, Resources: { Limits: { MemoryBytes: 2 ** 30 } } },
}
/** What a valid body needs. */
const BODIES: Readonly<Record<string, object>> = {
  'POST /containers/x/exec': { Cmd: ['x'] },
  'POST /networks/create': { Name: 'new' },
  'POST /nodes/x/update': { Role: 'worker', Availability: 'active' },
  'POST /plugins/pull': [{ Name: 'x', Value: [] }],
  'POST /plugins/x/upgrade': [{ Name: 'x', Value: [] }],
  'POST /services/create': SERVICE,
  'POST /services/x/update': SERVICE,
  'POST /swarm/init': { ListenAddr: 'x' },
  'POST /swarm/join': { ListenAddr: 'x', RemoteAddrs: ['x'], JoinToken: 'x' },
}
/** What the objects at these paths need. */
const PARTS: readonly (readonly [RegExp, object])[] = [
  [/IPAM\.Config\[\]$/, { Subnet: '10.0.0.0/24' }],
  [/\.(Driver|Templating|LogDriver|DriverConfig)$|^(Driver|Templating)$/, { Name: 'x' }],
  [/\.Seccomp$/, { Mode: 'custom' }],
  [/\.NamedResourceSpec$/, { Kind: 'x', Value: 'x' }],
]
/** Values for fields where not every value means something. */
const SAMPLES: readonly (readonly [RegExp, unknown])[] = [
  [/\.Hosts$/, ['10.0.0.1 sample']],
  [/\.Seccomp\.Mode$/, 'unconfined'],
  [/\.AppArmor\.Mode$/, 'disabled'],
  [/Isolation$/, 'hyperv'],
  [/^EnableIPv4$/, false],
]
/** Queries with which a handler gets as far as reading all parameters. */
const QUERIES: readonly object[] = [
  {
    path: 'x',
    h: '1',
    w: '1',
    repo: 'x',
    names: 'x',
    stdout: '1',
    version: '1',
    name: 'x',
    remote: 'x',
    fromImage: 'x',
  },
  { fromSrc: '-', repo: 'x', stream: '0' },
]

type Fields = Record<string, unknown>

function sampleOf(doc: Document, given: Schema, present?: unknown): unknown {
  const { type, items, enum: values, additionalProperties: element } = resolved(doc, given)
  if (type === 'array') return [sampleOf(doc, items ?? {})]
  if (type === 'object') return { sample: typeof element === 'object' ? sampleOf(doc, element) : 'sample' }
  if (type === 'boolean') return !present
  if (type === 'integer' || type === 'number') return 7
  // A valid value may be the default. An invalid one shows that the field is read.
  return values && present === undefined ? 'invalid' : 'sample'
}

const nameOf = (path: readonly string[]): string => path.join('.').replaceAll('.[]', '[]')

/** A valid body that has the objects above the field, and the one of them that holds it. */
function bodyFor(operation: string, path: readonly string[]): { body: unknown; parent: Fields } {
  const root: Fields = { body: structuredClone(BODIES[operation]) }
  let parent = root
  for (const [i, step] of ['body', ...path.slice(0, -1)].entries()) {
    const name = nameOf(path.slice(0, i))
    const key = step === '[]' ? '0' : step === '*' ? 'x' : step
    const mount = { Type: /^(Bind|Volume|Tmpfs)Options$/.exec(path[i]!)?.[1]?.toLowerCase() ?? 'bind', ReadOnly: true }
    const part = name.endsWith('Mounts[]') ? mount : PARTS.find(([at]) => at.test(name))?.[1]
    parent[key] ??= path[i] === '[]' ? [] : { ...part }
    parent = parent[key] as Fields
  }
  return { body: root.body, parent }
}

const sources = (dir: string): string[] =>
  readdirSync(dir, { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith('.ts') && name !== 'api-types.ts')
    .map((name) => readFileSync(join(dir, name), 'utf8').replace(/\/\*[\s\S]*?\*\/|\/\/ .*/g, ''))
const ENGINE = sources('src/engine').join('\n')
const engineReads = (field: string): boolean =>
  new RegExp(`\\.${field}\\b|[{,]\\s+${field}(,| =| \\})|'${field}'`).test(ENGINE)

/** What the request has caused. For a part of a task's container, only that container counts. */
function effectOf({ calls, response, error }: Outcome, field: string): string {
  const service = calls
    .map((c) => (c.args[0] as { spec?: { service?: ServiceSpec } } | undefined)?.spec?.service)
    .find((s) => s?.task)
  if (!error && service?.task?.container && OF_CONTAINER.test(field))
    return JSON.stringify([containerBody(Task.create({ spec: service.task }), service.task.container, []), response])
  return JSON.stringify([calls, response, error?.message])
}

async function isUsed(
  probe: RouteProbe,
  doc: Document,
  operation: string,
  leaf: ReturnType<typeof leaves>[number],
): Promise<boolean> {
  const [method, url] = operation.split(' ') as [string, string]
  const [field, key] = [nameOf(leaf.path), leaf.path.at(-1)!]
  const { body, parent } = bodyFor(operation, leaf.path)
  const before = (await probe.run(method, url, QUERIES[0]!, body))!
  // The whole call, or an object above the field, is refused.
  if (before.error && isKind(before.error, 'unimplemented')) return true
  if (before.error && leaf.path.slice(0, -1).some((step) => step.length > 2 && before.error!.message.includes(step)))
    return true
  parent[key] = SAMPLES.find(([at]) => at.test(field))?.[1] ?? sampleOf(doc, leaf.schema, parent[key])
  const after = (await probe.run(method, url, QUERIES[0]!, body))!
  if (effectOf(after, field) === effectOf(before, field)) return false
  const isPassedOn = !after.error && after.calls.some((c) => PASSED_ON.test(c.name))
  return !isPassedOn || JSON.stringify(after.response) !== JSON.stringify(before.response) || engineReads(key)
}

/** The parameters and fields that make no difference, and the number of all. */
async function walk(probe: RouteProbe, doc: Document): Promise<{ ignored: string[]; count: number }> {
  const ignored: string[] = []
  let count = 0
  for (const [template, operations] of Object.entries(doc.paths))
    for (const [verb, { parameters = [] }] of Object.entries(operations)) {
      const [method, url] = [verb.toUpperCase(), template.replace(/\{\w+\}/g, 'x')]
      const operation = `${method} ${url}`
      const outcomes: (Outcome | null)[] = []
      for (const query of QUERIES) outcomes.push(await probe.run(method, url, query, BODIES[operation] ?? {}))
      const isRefused = outcomes.every(
        (o) => !o || /attestations are not kept|only cluster volumes/.test(o.error?.message ?? ''),
      )
      for (const { name, in: place, schema } of isRefused ? [] : parameters) {
        const fields = place === 'body' ? leaves(doc, schema!, []) : []
        count += place === 'query' ? 1 : fields.length
        if (place === 'query' && !outcomes.some((o) => o?.read.has(name))) ignored.push(`${operation} ?${name}`)
        for (const leaf of fields)
          if (!(await isUsed(probe, doc, operation, leaf))) ignored.push(`${operation} ${nameOf(leaf.path)}`)
      }
    }
  return { ignored, count }
}

const NETWORK = {
  id: 'x',
  name: 'x',
  scope: 'local',
  driver: 'bridge',
  ipam: { driver: 'null', options: {}, pools: [] },
}
const open = (): Promise<RouteProbe> =>
  RouteProbe.open({
    'engine.networks.networks': [NETWORK],
    'engine.containers.list': [],
    'engine.containers.get': {
      id: 'x',
      state: { status: 'created' },
      config: {},
      hostConfig: {},
      endpoints: new Map(),
      mounts: [],
    },
    'cluster.attachments': null,
    'cluster.control.get': { object: { service: { id: 'x', spec: null }, task: Task.create({ id: 'x' }) } },
    'clock.now': 0,
  })

test.serial('every parameter and field of the swagger file is used, refused or warned about', async (t) => {
  const path = needShared(t, 'spec', 'engine-api', 'swagger.yaml')
  if (path === null) return
  const { ignored, count } = await walk(
    await open(),
    parse(readFileSync(path, 'utf8'), { maxAliasCount: -1, merge: true }),
  )
  t.log(`COUNTED: ${count} parameters and fields, ${ignored.length} without effect for a known reason`)
  t.deepEqual(
    ignored.filter((field) => !WITHOUT_EFFECT.some(([pattern]) => pattern.test(field))),
    [],
  )
  t.deepEqual(
    WITHOUT_EFFECT.filter(([pattern]) => !ignored.some((field) => pattern.test(field))),
    [],
  )
  t.true(count > 700)
})

test.serial('the walk finds a parameter that is not read, and fields that the API or the engine drops', async (t) => {
  const probe = await open()
  const { engine } = probe.anything('') as { engine: Record<'volumes' | 'containers', { create(body: unknown): void }> }
  const handlers: Record<string, (request: { query: Fields; body: Fields }) => void> = {
    '/drops': ({ query, body }) => engine.volumes.create([query.read, body.Used]),
    '/passes': ({ body }) => engine.containers.create(body),
  }
  for (const [url, handler] of Object.entries(handlers)) probe.routes.push({ method: 'POST', url, handler })
  const body = (...names: string[]) => ({
    name: 'body',
    in: 'body',
    schema: { properties: Object.fromEntries(names.map((name) => [name, { type: 'string' }])) },
  })
  const paths = {
    '/drops': {
      post: { parameters: [{ name: 'read', in: 'query' }, { name: 'unread', in: 'query' }, body('Used', 'Dropped')] },
    },
    '/passes': { post: { parameters: [body('Hostname', 'NeverRead')] } },
  }
  const { ignored } = await walk(probe, { definitions: {}, paths })
  t.deepEqual(ignored, ['POST /drops ?unread', 'POST /drops Dropped', 'POST /passes NeverRead'])
})
