import test from 'ava'
import { Moves, type MovesModules } from '../../../src/cli/stack/fallback/moves.js'
import type { Undo } from '../../../src/cli/stack/fallback/rollback.js'
import type { ServiceSpec, ServiceStep } from '../../../src/compose/stack/index.js'
import type { Json } from '../../../src/compose/stack/types.js'

const spec = (Name: string, Image: string, ports: readonly Json[], Mode: ServiceSpec['Mode']): ServiceSpec => ({
  Name,
  Labels: {},
  TaskTemplate: { ContainerSpec: { Image } },
  Mode,
  EndpointSpec: { Ports: ports },
})

const tcp = (PublishedPort: number, more: Json = {}): Json => ({ Protocol: 'tcp', PublishedPort, ...more })

const update = (name: string, from: Json[], to: Json[], mode: ServiceSpec['Mode'] = {}): ServiceStep => ({
  service: name,
  do: 'update',
  spec: spec(name, 'new', to, mode),
  old: { ID: name, Version: { Index: 1 }, Spec: spec(name, 'old', from, mode) },
  changes: [],
})

const labelled = (name: string, from: Record<string, string>, to: Record<string, string>): ServiceStep => {
  const step = update(name, [], [])
  return {
    ...step,
    spec: { ...step.spec, Labels: to },
    old: { ...step.old!, Spec: { ...step.old!.Spec, Labels: from } },
  }
}

function setUp(steps: readonly ServiceStep[]): { moves: Moves; calls: string[]; bodies: ServiceSpec[]; undos: Undo[] } {
  const calls: string[] = []
  const bodies: ServiceSpec[] = []
  const undos: Undo[] = []
  const api = {
    post: async (path: string, { body }: { body: ServiceSpec }) => {
      bodies.push(body)
      const { Ports } = body.EndpointSpec as { Ports: { PublishedPort: number }[] }
      calls.push(`${path} ${body.TaskTemplate.ContainerSpec.Image} [${Ports.map((p) => p.PublishedPort)}]`)
    },
    get: async (path: string) => ({
      Version: { Index: 2 },
      Spec: steps.find((s) => path === `/services/${s.service}`)!.spec,
    }),
  }
  const watch = { until: async (name: string) => void calls.push(`wait ${name}`) }
  const modules = { api, watch, progress: { report() {} }, undos } as unknown as MovesModules
  return { moves: new Moves(modules, steps), calls, bodies, undos }
}

test('in a swap each service releases its port once, with its old image, and is then updated from that version', async (t) => {
  const steps = [update('a', [tcp(1), tcp(9)], [tcp(2), tcp(9)]), update('b', [tcp(2)], [tcp(1)])]
  const { moves, calls, undos } = setUp(steps)
  const prepared = await Promise.all(steps.map((s) => moves.prepare(s)))
  t.deepEqual(calls, ['/services/a/update old [9]', '/services/b/update old []'])
  for (const step of prepared) t.is(step.old!.Version.Index, 2)
  t.deepEqual(
    undos,
    steps.map(({ service, old }) => ({ what: `Service ${service}`, spec: old!.Spec, id: service })),
  )
})

test('ports that no other service takes need no extra update', async (t) => {
  const steps = [
    update('a', [tcp(1), tcp(0)], [tcp(3)]),
    update('b', [tcp(2)], [tcp(1, { Protocol: 'udp' }), tcp(0), tcp(2, { PublishMode: 'host' })]),
  ]
  const { moves, calls } = setUp(steps)
  for (const step of steps) t.is(await moves.prepare(step), step)
  t.deepEqual(calls, [])
})

test('a host-mode port of a global service is taken only after all its tasks have released it', async (t) => {
  const port = tcp(1, { PublishMode: 'host' })
  const steps = [update('a', [port], [], { Global: {} }), update('b', [], [port]), update('c', [], [])]
  const { moves, calls } = setUp(steps)
  await moves.prepare(steps[2]!)
  t.deepEqual(calls, [])
  await moves.prepare(steps[1]!)
  t.deepEqual(calls, ['/services/a/update old []', 'wait a'])
})

test('a service releases the routes and redirects that others take, and with its last route all labels of the gateway', async (t) => {
  const tls = { 'shoal.domain.tls': 'none' }
  const steps = [
    labelled(
      'a',
      { 'shoal.domain': 'A.test:81 a.test/api', 'shoal.domain.redirect': 'www.test', ...tls },
      { 'shoal.domain': 'a.test/api,b.test' },
    ),
    labelled('b', { 'shoal.domain': 'b.test', team: 'x', ...tls }, { 'shoal.domain': 'a.test/,www.test/shop' }),
    labelled('c', { 'shoal.domain': 'a.test/old' }, { 'shoal.domain': 'a.test/new' }),
  ]
  const { moves, bodies } = setUp(steps)
  await Promise.all(steps.map((s) => moves.prepare(s)))
  t.deepEqual(
    bodies.map((body) => body.Labels),
    [{ 'shoal.domain': 'a.test/api', 'shoal.domain.redirect': '', ...tls }, { team: 'x' }],
  )
})

test('a port that was released for a refused service is restored, and the new image stays', async (t) => {
  const steps = [update('a', [tcp(1), tcp(2)], [tcp(9)]), update('b', [], [tcp(1)]), update('c', [], [tcp(2)])]
  const { moves, calls } = setUp(steps)
  t.deepEqual(await moves.restore([steps[1]!]), [], 'nothing was released yet')
  await Promise.all(steps.map((s) => moves.prepare(s)))
  t.deepEqual(await moves.restore([]), [])
  t.deepEqual(await moves.restore([steps[1]!]), ['a keeps port 1/tcp, since the new service was not deployed'])
  t.deepEqual(calls, ['/services/a/update old []', '/services/a/update new [9,1]'])
})

const AUTH = { 'shoal.domain.auth': 'secret:users' }

/** Service a loses a.test to a service that is refused, and has these labels by then. */
async function refusedMove(labels: Record<string, string>): Promise<{ warnings: string[]; restored: unknown }> {
  const steps = [
    labelled('a', { 'shoal.domain': 'a.test:81,x.test', ...AUTH }, labels),
    labelled('b', {}, { 'shoal.domain': 'a.test' }),
  ]
  const { moves, bodies } = setUp(steps)
  await Promise.all(steps.map((s) => moves.prepare(s)))
  return { warnings: await moves.restore([steps[1]!]), restored: bodies[1]?.Labels }
}

test('a domain that was released for a refused service is restored with its access rules, in the old order', async (t) => {
  const rest = { 'shoal.domain.redirect': '', ...AUTH }
  t.deepEqual((await refusedMove({ team: 'x' })).restored, { team: 'x', 'shoal.domain': 'a.test:81', ...rest })
  t.deepEqual((await refusedMove({ 'shoal.domain': 'new.test,x.test', ...AUTH })).restored, {
    'shoal.domain': 'a.test:81,x.test,new.test',
    ...rest,
  })
})

test('a domain is not restored to a service whose other domains have other access rules', async (t) => {
  t.deepEqual(await refusedMove({ 'shoal.domain': 'x.test' }), {
    warnings: ['no service has domain a.test now: failed to restore a: its shoal.domain.* labels have changed'],
    restored: undefined,
  })
})
