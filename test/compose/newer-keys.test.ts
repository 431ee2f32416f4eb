// Keys and defaults of Compose 5, and !reset and !override with extends.
import test from 'ava'
import { hookContainerBody } from '../../src/compose/container.js'
import {
  checkForContainers,
  configHash,
  containerBody,
  injectedFiles,
  type Project,
  preStartRuns,
  withApiSocket,
} from '../../src/compose/index.js'
import { checkForSwarm } from '../../src/compose/stack/index.js'
import { mountOf } from '../../src/compose/stack/mounts.js'
import { projectOf, stackOf } from './support.js'

const one = (keys: string): string => `services: {a: {image: a, ${keys}}}\nvolumes: {v: {}}`
const bodyOf = (p: Project): object =>
  containerBody(p, {
    ...{ service: 'a', number: 1, name: 'p-a-1', replaces: null, oneOff: null, version: '5.5.1', envFiles: [] },
    image: { name: 'a', id: 'sha256:a', volumes: [] },
    imageIds: { data: 'sha256:d' },
    containers: () => [],
    readFile: () => '',
  })

test('interface_name becomes an option of the endpoint', (t) => {
  const DriverOpts = { a: 'b', 'com.docker.network.endpoint.ifname': 'lan0' }
  t.like(bodyOf(projectOf(one('networks: {default: {interface_name: lan0, driver_opts: {a: b}}}'))), {
    NetworkingConfig: { EndpointsConfig: { p_default: { DriverOpts } } },
  })
})

test('image mounts and volume labels reach containers and services', (t) => {
  const text = one(
    'volumes: [{type: image, source: data, target: /i, image: {subpath: s}}, {type: volume, source: v, target: /v, volume: {labels: [a=b]}}]',
  )
  const Mounts = [
    { Type: 'image', Source: 'data', Target: '/i', ImageOptions: { Subpath: 's' } },
    { Type: 'volume', VolumeOptions: { Labels: { a: 'b' } } },
  ]
  t.like(bodyOf(projectOf(text)), {
    Labels: { 'com.docker.compose.image-volume-digest': '/i=sha256:d' },
    HostConfig: { Mounts },
  })
  const stack = stackOf(text)
  t.like({ Mounts: stack.services.a!.volumes!.map((m) => mountOf(stack, m)) }, { Mounts })
})

test('a bind section creates a missing source unless it says otherwise', (t) => {
  const mounts = (bind: string): object =>
    bodyOf(projectOf(one(`volumes: [{type: bind, source: /s, target: /t${bind}}]`)))
  t.like(mounts(', bind: {}'), { HostConfig: { Binds: ['/s:/t:rw'] } })
  for (const bind of ['', ', bind: {create_host_path: false}'])
    t.like(mounts(bind), { HostConfig: { Mounts: [{ Type: 'bind', Source: '/s' }] } })
})

test('newer keys of build and of the pull policy are read, and an empty dns is none', (t) => {
  const keys = 'build: {no_cache_filter: deps, provenance: mode=max, sbom: false}, dns: "", pull_policy: refresh'
  const { a } = projectOf(one(`${keys}, pull_refresh_after: 1h`)).services
  t.like(a, { build: { no_cache_filter: ['deps'], provenance: 'mode=max', sbom: 'false' }, pull_refresh_after: 3600e9 })
  t.deepEqual(a!.dns, [])
  t.throws(() => projectOf(one(keys)), { message: /pull_policy: refresh needs pull_refresh_after/ })
})

const ADMIN = "admin: {image: a, ports: ['8080:80'], privileged: true, volumes: ['./d:/d'], environment: {A: a, B: b}}"
const CHANGES =
  "ports: !override ['8081:80'], privileged: !reset null, volumes: !reset [], environment: {A: !reset null}"
const services = (...all: string[]): string => `services:\n${all.map((s) => `  ${s}\n`).join('')}`
const from = (service: string): string => `extends: {file: base.yaml, service: ${service}}`

for (const [name, [text, base]] of Object.entries({
  'in the same file': [services(ADMIN, `web: {extends: admin, ${CHANGES}}`), ''],
  'through another service': [services('web: {extends: mid}', `mid: {extends: admin, ${CHANGES}}`, ADMIN), ''],
  'in another file': [services(`web: {${from('admin')}, ${CHANGES}}`), services(ADMIN)],
  'inside another file': [services(`web: {${from('mid')}}`), services(ADMIN, `mid: {extends: admin, ${CHANGES}}`)],
}))
  test(`!reset and !override apply to a service that is extended ${name}`, (t) => {
    const { web, admin } = projectOf(text!, { 'base.yaml': base! }).services
    t.deepEqual(
      [web!.ports!.map((p) => p.published), web!.privileged, web!.volumes, { ...web!.environment }],
      [['8081'], undefined, undefined, { B: 'b' }],
    )
    if (admin) t.true(admin.privileged)
  })

test('a !reset in another file does not apply to a service of the same name here', (t) => {
  const base = services(ADMIN, `web: {extends: admin, ${CHANGES}}`)
  t.true(projectOf(services(`web: {${from('admin')}}`), { 'base.yaml': base }).services.web!.privileged)
})

test('a !reset of a key that << merges in has no effect, as with docker, and gives a warning', (t) => {
  const warnings: string[] = []
  const text = `x-a: &a {privileged: true}\n${services('web: {<<: *a, image: a, privileged: !reset null}')}`
  t.true(projectOf(text, {}, { warnings }).services.web!.privileged)
  t.regex(warnings.join(), /^\/p\/compose.yaml:3:\d+: services.web.privileged: !reset does not remove/)
})

test('a service with pre_start has the hash that docker compose 5.5.1 prints', (t) => {
  const { services } = projectOf(`services:
  a:
    image: x
    working_dir: /w
    post_start: [{command: a}]
    pre_start:
      - {command: echo a, image: y, user: u, privileged: true, working_dir: /x, environment: [A=b, HOME, NOPE], per_replica: true}
      - {image: z, per_replica: false}
      - {command: [b]}
  b: {build: ., pre_start: [{command: [b]}]}`)
  t.is(configHash(services.a!, '5.5.1'), '0d13d56c033334208db854d07862524d42da73b9e83db044a08b13264c52f673')
  t.is(configHash(services.b!, '5.5.1'), 'a4a56b77b4f2fd2deb217ad82acb99d048bf12132625716132402f8393825250')
})

test('a pre_start hook runs once if no replica is up, or with per_replica for each that starts', (t) => {
  const runs = (...states: string[]): string =>
    preStartRuns(
      { pre_start: [{ per_replica: true }, {}] },
      states.map((state, i) => ({ name: `a-${10 - i}`, state })),
    )
      .map((run) => `${run.index}:${run.container}`)
      .join(' ')
  t.is(runs('created', 'exited'), '0:a-9 0:a-10 1:a-9')
  t.is(runs('created', 'running'), '0:a-10')
  t.is(runs('restarting'), '')
  t.is(runs(), '')
})

test("a pre_start hook has the service's user only if it names no image", (t) => {
  const p = projectOf(
    one('user: app, working_dir: /w, environment: [A=1, B=1], pre_start: [{environment: [B=2]}, {image: a}]'),
  )
  const body = (index: number): object => hookContainerBody(p, 'a', { index, container: 'p-a-1' }, () => [])
  t.like(body(0), { Image: 'a', User: 'app', WorkingDir: '/w', Env: ['A=1', 'B=2'] })
  t.like(body(1), { User: '', HostConfig: { VolumesFrom: ['p-a-1'], NetworkMode: 'p_default' } })
})

test('use_api_socket adds the socket and the logins, and a new login recreates no container', (t) => {
  const withLogins = (text: string): Project => withApiSocket(projectOf(one('use_api_socket: true')), () => text)
  const p = withLogins('first')
  t.like(bodyOf(p), {
    Env: ['DOCKER_CONFIG=/run/secrets/docker'],
    HostConfig: { Mounts: [{ Source: '/var/run/docker.sock' }] },
  })
  t.like(injectedFiles(p, p.services.a!), [{ path: '/run/secrets/docker/config.json', content: 'first' }])
  t.deepEqual(bodyOf(p), bodyOf(withLogins('second')))
})

test('what works only in stacks, or only outside them, is refused with its alternative', (t) => {
  const deploy = (keys: string) => () => checkForSwarm(stackOf(one(keys)), () => {})
  t.throws(deploy('pre_start: [{command: a}]'), { message: /pre_start: use a job/ })
  t.throws(deploy('use_api_socket: true'), { message: /use_api_socket: mount the socket/ })
  t.throws(() => checkForContainers(projectOf(one('labels: [shoal.secret-env=A=a]'))), { message: /only in a stack/ })
})
