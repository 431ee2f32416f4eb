// What docker's own clients get out of a build, and bring back: images for several platforms, layouts, caches, provenance.
import { readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { skip } from '../support/skip.js'
import { buildClients, Context, type Files, ranSteps } from './buildkit/clients.js'
import { call, type Lab, type LabHost, lab, ok, until, webImage } from './support.js'

// One is enough: buildkit.test.ts looks for differences between clients.
const client = buildClients().find((c) => c.kind === 'buildx')
let l: Lab
let m1: LabHost

test.before(async () => {
  if (!client) return
  l = await lab('ibo', '10.92.50', 1, 0)
  ;[m1] = l.plan.hosts as [LabHost]
  // Else docker's clients do not even ask for these.
  const settings = { features: { 'containerd-snapshotter': true }, labels: ['reloaded=yes'] }
  writeFileSync(join(dirname(m1.socket), 'daemon.json'), JSON.stringify(settings))
  process.kill(l.daemonPid(m1), 'SIGHUP')
  await until('the settings count', 60, async () => (await ok(m1, 'info', '-f', '{{.Labels}}')) !== '[]')
  await ok(m1, 'tag', await webImage(l, m1), 'base:1')
})
test.after.always(async () => {
  await l?.down()
})

const UUID = 'cat /proc/sys/kernel/random/uuid'

function it(title: string, run: (t: ExecutionContext, open: (files: Files) => Context) => Promise<void>): void {
  test.serial(title, async (t) => {
    t.timeout(240_000)
    if (!client) return skip(t, 'no docker with buildx is installed')
    await run(t, (files) => {
      const made = new Context(client, m1, files)
      t.teardown(() => made.remove())
      return made
    })
  })
}

async function built(t: ExecutionContext, c: Context, ...args: string[]): Promise<string> {
  const { status, text } = await c.build(...args)
  t.is(status, 0, text)
  return text
}

const describe = async (
  name: string,
): Promise<{ Descriptor: { mediaType: string; digest: string }; Platforms: object[] }> =>
  (await call(m1.socket, 'GET', `/distribution/${name}/json`)) as never

it('an image for two platforms is pushed as it is built, and again by its name', async (t, open) => {
  const c = open({
    Dockerfile: `
FROM --platform=$BUILDPLATFORM base:1 AS tool
RUN ${UUID} > /id
FROM scratch
ARG TARGETARCH
COPY --from=tool /id /
COPY $TARGETARCH /arch
`,
    amd64: 'amd64',
    arm64: 'arm64',
  })
  const name = `${l.plan.registry}/multi:1`
  const text = await built(t, c, '--platform', 'linux/amd64,linux/arm64', '--push', '-t', name)
  t.is(ranSteps(text).filter((step) => step.endsWith('tool 2/2')).length, 1, text)
  const { Descriptor, Platforms } = await describe(name)
  t.is(Descriptor.mediaType, 'application/vnd.oci.image.index.v1+json')
  t.deepEqual(Platforms, [
    { architecture: 'amd64', os: 'linux' },
    { architecture: 'arm64', os: 'linux' },
  ])
  const again = `${l.plan.registry}/again:1`
  await ok(m1, 'tag', name, again)
  await ok(m1, 'push', again)
  t.is((await describe(again)).Descriptor.digest, Descriptor.digest)
  await ok(m1, 'image', 'rm', name, again)
  await ok(m1, 'pull', '--platform', 'linux/arm64', name)
  t.is(await ok(m1, 'image', 'inspect', '-f', '{{.Architecture}}', name), 'arm64')
})

it('a target for two platforms is the base of another one for the same, and of later builds by its name', async (t, open) => {
  const platforms = ['linux/amd64', 'linux/arm64']
  const a = { 'dockerfile-inline': 'FROM scratch\nARG TARGETARCH\nCOPY $TARGETARCH /arch', tags: ['both:1'], platforms }
  const b = { 'dockerfile-inline': 'FROM a\nCOPY f /', contexts: { a: 'target:a' }, output: ['out'], platforms }
  const files = { amd64: 'amd64', arm64: 'arm64', f: 'f' }
  const c = open({ ...files, 'docker-bake.json': JSON.stringify({ target: { a, b } }) })
  const { status, text } = await c.run(['buildx', 'bake', '--progress=plain', 'a', 'b'])
  t.is(status, 0, text)
  const read = (path: string): string => readFileSync(join(c.dir, path), 'utf8')
  t.deepEqual(
    [read('out/linux_amd64/arch'), read('out/linux_arm64/arch'), read('out/linux_arm64/f')],
    ['amd64', 'arm64', 'f'],
  )
  c.write({ Dockerfile: 'FROM both:1\nCOPY f /\n' })
  await built(t, c, '--platform', 'linux/arm64', '-o', 'later')
  t.is(read('later/arch'), 'arm64')
})

it('layouts go to files and folders of the client, and are a context of the next build', async (t, open) => {
  const c = open({ Dockerfile: 'FROM base:1\nRUN echo layout > /from\n' })
  await built(t, c, '-o', 'type=docker,dest=docker.tar,name=loaded:1')
  t.regex(await ok(m1, 'load', '-i', join(c.dir, 'docker.tar')), /Loaded image: loaded:1/)
  await built(t, c, '-o', 'type=oci,dest=layout,tar=false,compression=zstd')
  c.write({ Dockerfile: 'FROM other\nRUN cat /from /from > /twice\n' })
  await built(t, c, '--build-context', 'other=oci-layout://layout:latest', '-o', 'type=local,dest=out')
  t.is(readFileSync(join(c.dir, 'out/twice'), 'utf8'), 'layout\nlayout\n')
})

it('a cache in a registry or a folder spares another host all steps, and those of stages that the result copies from', async (t, open) => {
  const c = open({
    Dockerfile: `FROM base:1 AS tool\nRUN ${UUID} > /tool\nFROM base:1\nRUN ${UUID} > /own\nCOPY --from=tool /tool /\n`,
  })
  const reference = `type=registry,ref=${l.plan.registry}/cache:1`
  await built(
    t,
    c,
    '--cache-to',
    `${reference},mode=max`,
    '--cache-to',
    'type=local,dest=cache,mode=max',
    '-t',
    'first:1',
  )
  for (const from of [reference, 'type=local,src=cache']) {
    await ok(m1, 'image', 'rm', '-f', 'second:1').catch(() => {})
    await call(m1.socket, 'POST', '/build/prune?all=1')
    t.deepEqual(ranSteps(await built(t, c, '--cache-from', from, '-t', 'second:1')), [], from)
    const [first, second] = await Promise.all(
      ['first:1', 'second:1'].map((name) => ok(m1, 'image', 'inspect', '-f', '{{.Id}}', name)),
    )
    t.is(second, first, from)
  }
})

it('provenance is there when it is asked for, without secrets; SBOMs are refused', async (t, open) => {
  const c = open({
    Dockerfile: 'FROM base:1\nARG A\nRUN --mount=type=secret,id=s cat /run/secrets/s > /dev/null\n',
    s: 'hidden-value',
  })
  const output = ['-o', 'type=oci,dest=a.tar,name=attested:1']
  await built(t, c, '--provenance=mode=max', '--secret', 'id=s,src=s', '--build-arg', 'A=told', ...output)
  const tar = readFileSync(join(c.dir, 'a.tar'), 'utf8')
  t.true(tar.includes('"predicateType":"https://slsa.dev/provenance/v1"'))
  t.true(tar.includes('"vnd.docker.reference.type":"attestation-manifest"'))
  t.true(tar.includes('"build-arg:A":"told"'))
  t.false(tar.includes('hidden-value'))
  const sbom = await c.build('--sbom=true', '-t', 'no:1')
  t.is(sbom.status, 1)
  t.regex(sbom.text, /SBOMs are not supported/)
})
