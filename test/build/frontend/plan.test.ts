// Stages become steps: what the target needs, in order, with the names that users know.
import test from 'ava'
import { contextTree } from '../../../src/build/frontend/context-tree.js'
import type { CopyStep, Plan, RunMount, RunStep, SourceError, Step } from '../../../src/build/graph.js'
import type { ShoalError } from '../../../src/common/index.js'
import { BASE, fileOf, frontend, OPTIONS, planOf, sourcesOf } from './kit.js'

const names = (plan: Plan): string[] => plan.steps.map((s) => s.name)

test('only what the target needs is planned, each step after those that it names', async (t) => {
  const plan = await planOf([
    'ARG V=1',
    'FROM base:$V AS a',
    'RUN make it',
    'FROM base:1 AS unused',
    'RUN never',
    'FROM scratch',
    'COPY --from=a /made /',
    'COPY --from=base:1 file folder/',
    'COPY file folder/',
  ])
  t.deepEqual(names(plan), [
    '[a 1/2] FROM docker.io/library/base:1',
    '[a 2/2] RUN make it',
    '[stage-2 1/3] COPY --from=a /made /',
    '[stage-2 2/3] COPY --from=base:1 file folder/',
    '[internal] load build context',
    '[stage-2 3/3] COPY file folder/',
  ])
  t.is(plan.target, 5)
  const [, run, copy, , context] = plan.steps
  t.like(run, { kind: 'run', base: 0, args: ['/bin/sh', '-c', 'make it'], range: { start: 3, end: 3 } })
  t.like(copy, { kind: 'copy', base: null, destination: '/' })
  t.like(context, { kind: 'local', folder: 'context', followPaths: ['file'] })
})

test('of a directory only what is named is asked for, and everything where everything is read', async (t) => {
  const follow = async (...lines: string[]): Promise<unknown> => {
    const plan = await planOf(['FROM base:1 AS a', ...lines])
    const local = plan.steps.find((s) => s.kind === 'local')
    return local?.followPaths
  }
  t.deepEqual(await follow('WORKDIR /w', 'COPY /b ./c/ ../a/*.x /', 'RUN --mount=source=d,target=/d true'), [
    'a/*.x',
    'b',
    'c',
    'd',
  ])
  t.deepEqual(await follow('COPY --parents x/./y /', 'ADD z /'), ['x/y', 'z'])
  t.deepEqual(await follow('COPY --parents **/package.json x/./**/*.ts /'), ['**/package.json', 'x/**/*.ts'])
  t.is(await follow('COPY a /', 'COPY . /'), null)
  t.is(await follow('RUN --mount=target=/d true'), null)
  t.is(
    await follow('COPY --from=base:1 a /', 'RUN --mount=type=cache,target=/c true', 'COPY <<E /', 'x', 'E'),
    undefined,
  )
})

test('a file of a server that is a named context keeps its name', async (t) => {
  const { steps } = await planOf(['FROM scratch', 'COPY --from=tool . /'], {
    contexts: { tool: 'http://example.com/v1/tool.tar.gz?x=1' },
  })
  t.like(steps[0], { kind: 'http', filename: 'tool.tar.gz' })
})

test('the history of a command lists the arguments of its own stage', async (t) => {
  const { config } = await planOf(['FROM base:1 AS a', 'ARG X=1', 'RUN one', 'FROM a', 'RUN two', 'ARG X', 'RUN three'])
  const told = config.history!.map((h) => h.created_by!).filter((text) => text.startsWith('RUN'))
  t.deepEqual(
    told.map((text) => text.replace(/\/bin.*-c /, '').replace(' # buildkit', '')),
    ['RUN |1 X=1 one', 'RUN two', 'RUN |1 X=1 three'],
  )
})

test('where a stage continues from another one, variables of the image count again before its arguments', async (t) => {
  const stage = [
    'FROM base:1 AS a',
    'ENV X=image',
    'ARG X=own Y=kept',
    'RUN one',
    'ARG X=own',
    'RUN two',
    'FROM a',
    'RUN three',
  ]
  const { steps, config } = await planOf(stage)
  const env = steps.flatMap((s) => (s.kind === 'run' ? [s.env.filter((e) => /^[XY]=/.test(e)).join(' ')] : []))
  t.deepEqual(env, ['X=own Y=kept', 'X=own Y=kept', 'X=image Y=kept'])
  t.true(config.history!.some((h) => h.created_by!.startsWith('RUN |3 X=own Y=kept X=own ')))
})

test('of a directory that a stage begins with everything is asked for', async (t) => {
  const { steps } = await planOf(['FROM rootfs', 'COPY --from=other a /'], {
    contexts: { rootfs: 'local:r', other: 'local:o' },
  })
  const followed = steps.flatMap((s) => (s.kind === 'local' ? [[s.folder, s.followPaths]] : []))
  t.deepEqual(followed, [
    ['r', null],
    ['o', ['a']],
  ])
})

test('patterns beside the build file win over those of the directory', async (t) => {
  const patterns = async (files: Record<string, string>): Promise<unknown> => {
    const { steps } = await planOf(['FROM scratch', 'COPY . /'], {}, { files })
    return steps[0]!.kind === 'local' && steps[0]!.excludePatterns
  }
  const own = { 'context/.dockerignore': '\ufeff# no\r\n/a/\r\n!b\r\n' }
  t.deepEqual(await patterns(own), ['a', '!b'])
  t.deepEqual(await patterns({ ...own, 'dockerfile/Dockerfile.dockerignore': 'c' }), ['c'])
  t.deepEqual(await patterns({}), [])
  const many = Array.from({ length: 10_000 }, (_, i) => `folder-${i}/*`)
  t.deepEqual(await patterns({ 'context/.dockerignore': many.join('\n') }), many)
})

test('nothing is asked for that the target does not need', async (t) => {
  const asked: string[] = []
  const file = fileOf('FROM other:1 AS a', 'COPY x /', 'FROM base:1 AS b', 'FROM base:1 AS c', 'COPY --from=b /x /')
  await frontend.plan(file, { ...OPTIONS, target: 'c' }, sourcesOf({}, asked))
  t.deepEqual(asked, ['image base:1'])
})

test('a named context stands for a stage, an image, or what --from names', async (t) => {
  const file = ['FROM base:2 AS base', 'FROM base', 'COPY --from=files a /', 'COPY --from=made /m /', 'RUN true']
  const made = await planOf(['FROM base:1', 'RUN make'])
  const contexts = {
    ...{ 'base:2': 'docker-image://docker.io/library/base:1', files: 'local:f', made: 'input:k' },
    ...{ unused: 'nonsense', 'scratch:latest': 'local:x' },
  }
  const plan = await planOf(file, { contexts }, { inputs: { k: made }, files: { 'f/.dockerignore': 'b' } })
  t.deepEqual(names(plan), [
    '[context base:2] docker.io/library/base:1',
    '[context files] load from client',
    '[stage-1 1/3] COPY --from=files a /',
    '[1/2] FROM docker.io/library/base:1',
    '[2/2] RUN make',
    '[stage-1 2/3] COPY --from=made /m /',
    '[stage-1 3/3] RUN true',
  ])
  t.like(plan.steps[1], { kind: 'local', folder: 'f', followPaths: ['a'], excludePatterns: ['b'] })
})

test('ONBUILD of an image and of a stage is done first, and not handed on', async (t) => {
  const parent = { ...BASE, config: { ...BASE.config, OnBuild: ['COPY --from=tool /t /t'] } }
  const file = ['FROM base:1 AS tool', 'FROM parent:1 AS a', 'ONBUILD RUN <<E', 'x', 'E', 'FROM a', 'RUN y']
  const plan = await planOf(file, {}, { images: { 'parent:1': parent } })
  t.deepEqual(names(plan), [
    '[tool 1/1] FROM docker.io/library/base:1',
    '[a 1/2] FROM docker.io/library/parent:1',
    '[a 2/2] ONBUILD COPY --from=tool /t /t',
    '[stage-2 1/2] ONBUILD RUN <<E (x)',
    '[stage-2 2/2] RUN y',
  ])
  t.is(plan.config.config?.OnBuild, undefined)
  t.deepEqual(plan.steps[3]!.range, { start: 6, end: 6 })
})

test('what is wrong with a trigger of an image is reported at the FROM that brings it', async (t) => {
  const parent = { ...BASE, config: { ...BASE.config, OnBuild: ['ENV x'] } }
  const caught = await t.throwsAsync(planOf(['', 'FROM parent:1'], {}, { images: { 'parent:1': parent } }))
  t.like(caught, { message: 'ENV must have two arguments' })
  const { source } = (caught as ShoalError).fields as { source: SourceError }
  t.deepEqual([source.file.name, source.ranges], ['Dockerfile', [{ start: 2, end: 2 }]])
})

test('ADD takes repositories, downloads and archives', async (t) => {
  const checksum = `sha256:${'5'.repeat(64)}`
  const { steps } = await planOf([
    'FROM scratch',
    'ADD https://host/r.git?subdir=d#v1 git@host:r.git /r/',
    'ADD --keep-git-dir=true https://host/r.git#v2:e /r',
    `ADD --checksum=${checksum} --chown=1 https://host/a%20b.tar.gz?x=1 /`,
    'ADD --unpack=true https://host/ /',
    'ADD --unpack=false a.tar b.tar /',
  ])
  const sources = steps.filter((s) => s.kind === 'git' || s.kind === 'http')
  t.like(sources[0], { url: 'https://host/r.git', ref: 'v1', folder: 'd', keepsGitDir: false, checksum: null })
  t.like(sources[1], { url: 'git@host:r.git', ref: '', folder: '' })
  t.like(sources[2], { ref: 'v2', folder: 'e', keepsGitDir: true })
  t.like(sources[3], { url: 'https://host/a%20b.tar.gz?x=1', filename: 'a b.tar.gz', checksum, mode: 0o600 })
  t.like(sources[4], { filename: '__unnamed__' })
  const unpacks = steps.flatMap((s) => (s.kind === 'copy' ? [s.items.map((i) => i.type === 'path' && i.unpacks)] : []))
  t.deepEqual(unpacks, [[false, false], [false], [false], [true], [false, false]])
})

test('a copy says where it goes: a slash at the end is a directory', async (t) => {
  const to = async (destination: string): Promise<unknown> => {
    const { steps } = await planOf(['FROM scratch', 'WORKDIR /w', `COPY a ${destination}`])
    return (steps.at(-1) as CopyStep).destination
  }
  t.is(await to('b'), '/w/b')
  t.is(await to('b/'), '/w/b/')
  t.is(await to('.'), '/w/')
  t.is(await to('/'), '/')
  t.is(await to('../../../x/.'), '/x/')
})

test('a command sees its variables, proxies and options', async (t) => {
  const options = {
    buildArgs: { https_proxy: 'http://p', A: 'given', BUILDKIT_CACHE_MOUNT_NS: 'ns' },
    ...{ extraHosts: [{ host: 'h', ip: '10.0.0.1' }], shmSizeBytes: 1, cgroupParent: '/c', network: 'none' as const },
    ...{ ulimits: [{ name: 'nofile', soft: 1, hard: 2 }], noCache: ['Stage'] },
  }
  const file = ['FROM base:1 AS stage', 'ARG A=default', 'ENV B=$A', 'USER u:g', 'WORKDIR /w']
  const run = 'RUN --mount=type=secret,id=token,env=B --mount=type=cache,target=c,mode=0700,sharing=locked echo $B "$C"'
  const { steps } = await planOf([...file, run, 'RUN ["a", "$A"]'], options)
  const [, workdir, first, second] = steps as [Step, Step, RunStep, RunStep]
  t.like(workdir, { kind: 'workdir', path: '/w', user: 'u:g', ignoreCache: true })
  t.deepEqual(first.env, ['PATH=/bin', 'A=given', 'B=given'])
  t.deepEqual(first.proxyEnv, ['HTTPS_PROXY=http://p', 'https_proxy=http://p'])
  const { extraHosts, shmSizeBytes, cgroupParent, network, ulimits } = options
  t.like(first, { extraHosts, shmSizeBytes, cgroupParent, network, ulimits, user: 'u:g', workingDir: '/w' })
  t.deepEqual(first.mounts, [
    { type: 'secret', id: 'token', target: null, env: 'B', isRequired: false, mode: 0o400, uid: 0, gid: 0 },
    {
      ...{ type: 'cache', target: '/w/c', id: 'ns/c', sharing: 'locked', from: null, source: '', isWritable: true },
      ...{ mode: 0o700, uid: 0, gid: 0 },
    },
  ])
  // What a secret's variable hides is not shown.
  t.regex(first.name, / echo \*\*\*\* "\$C"$/)
  t.deepEqual(second.args, ['a', '$A'])
})

test('mounts have the defaults that docker gives them', async (t) => {
  const mounts = async (...texts: string[]): Promise<readonly RunMount[]> => {
    const flags = texts.map((text) => `--mount=${text}`).join(' ')
    const { steps } = await planOf(['FROM base:1 AS a', 'FROM a', `RUN ${flags} x`])
    return (steps.at(-1) as RunStep).mounts
  }
  const owner = { uid: 0, gid: 0 }
  t.deepEqual(await mounts('from=a,target=/x', 'from=0,src=/y,dst=z,ro,rw', 'type=tmpfs,target=/t,size=1.5k'), [
    { type: 'bind', target: '/x', from: 0, source: '', isWritable: false },
    { type: 'bind', target: '/z', from: 0, source: 'y', isWritable: true },
    { type: 'tmpfs', target: '/t', sizeBytes: 1536 },
  ])
  t.deepEqual(await mounts('type=ssh', 'type=ssh,id=k,required,uid=5', 'type=secret,target=/a/b', 'type=secret,id=x'), [
    { type: 'ssh', id: 'default', target: '/run/buildkit/ssh_agent.0', isRequired: false, mode: 0o600, ...owner },
    { type: 'ssh', id: 'k', target: '/run/buildkit/ssh_agent.1', isRequired: true, mode: 0o600, uid: 5, gid: 0 },
    { type: 'secret', id: 'b', target: '/a/b', env: null, isRequired: false, mode: 0o400, ...owner },
    { type: 'secret', id: 'x', target: '/run/secrets/x', env: null, isRequired: false, mode: 0o400, ...owner },
  ])
})

test('a context by URL is a repository, an archive, or a Dockerfile alone', async (t) => {
  const plan = await planOf(['FROM scratch', 'COPY a /'], { context: 'github.com/o/r#v1:d' })
  t.like(plan.steps[0], { kind: 'git', url: 'https://github.com/o/r', ref: 'v1', folder: 'd' })
  const url = 'http://buildkit-session/x'
  const { steps } = await planOf(['FROM scratch', 'COPY a /'], { context: url })
  t.deepEqual(steps.slice(0, 2), contextTree(url).steps)
  t.like(steps[2], { kind: 'copy', items: [{ from: 1, path: 'a' }] })
})

test('SOURCE_DATE_EPOCH comes of the client or the file', async (t) => {
  t.is((await planOf(['FROM base:1'])).epoch, undefined)
  t.is((await planOf(['ARG SOURCE_DATE_EPOCH=7', 'FROM base:1'])).epoch, 7)
  t.is((await planOf(['FROM base:1'], { buildArgs: { SOURCE_DATE_EPOCH: '8' } })).epoch, 8)
})

test('what the client gives is taken as it is; only the file has variables', async (t) => {
  const file = ['ARG V=1', 'ARG W=$V', 'FROM base:$V', 'ARG W', 'ARG X=$W', 'RUN x']
  const envOf = async (buildArgs: Record<string, string>): Promise<unknown> => {
    const { steps } = await planOf(file, { buildArgs })
    return (steps.at(-1) as RunStep).env.slice(1)
  }
  t.deepEqual(await envOf({}), ['W=1', 'X=1'])
  t.deepEqual(await envOf({ W: '$V' }), ['W=$V', 'X=$V'])
  t.deepEqual(await envOf({ X: '$W' }), ['W=1', 'X=$W'])
})

test('the platforms are known in FROM, and in a stage after ARG', async (t) => {
  const { steps } = await planOf(
    [
      ...['FROM --platform=$BUILDPLATFORM base:1 AS build', 'ARG TARGETARCH TARGETVARIANT BUILDARCH', 'RUN x'],
      ...['FROM scratch', 'COPY --from=build /x /$TARGETARCH'],
    ],
    { platform: { os: 'linux', architecture: 'arm', variant: 'v7' } },
  )
  t.deepEqual((steps[1] as RunStep).env.slice(1), ['TARGETARCH=arm', 'TARGETVARIANT=v7', 'BUILDARCH=amd64'])
  t.deepEqual((steps[1] as RunStep).platform, { os: 'linux', architecture: 'amd64' })
  t.is((steps[2] as CopyStep).destination, '/')
})

test('an outline lists what the chosen target takes, with what comments say of it', async (t) => {
  const file = fileOf(
    ...['# V is the version', 'ARG V=1', 'ARG UNUSED=2', '# NAME is made of V', 'ARG NAME=base:$V'],
    ...['# build makes it', 'FROM $NAME AS build', 'ARG V', 'ARG W=x', 'RUN --mount=type=secret,id=k$W,required make'],
    ...['FROM base:1 AS other', 'ARG OTHER', 'RUN --mount=type=secret,id=no true'],
    ...['FROM build', 'RUN --mount=type=ssh true'],
  )
  const outline = (target: string) => frontend.outline(file, { ...OPTIONS, target, buildArgs: { W: 'y' } }, sourcesOf())
  const line = (start: number) => ({ range: { start, end: start } })
  const args = [
    { name: 'V', description: 'is the version', value: '1', ...line(2) },
    { name: 'NAME', description: 'is made of V', value: 'base:1', ...line(5) },
    { name: 'W', description: '', value: 'y', ...line(9) },
  ]
  const secrets = [{ name: 'ky', isRequired: true, ...line(10) }]
  t.deepEqual(await outline('build'), { target: { name: 'build', description: 'makes it' }, args, secrets, ssh: [] })
  const ssh = [{ name: 'default', isRequired: false, ...line(15) }]
  t.deepEqual(await outline(''), { target: { name: '', description: '' }, args, secrets, ssh })
  t.deepEqual(
    frontend.targets(file).map((target) => [target.name, target.base, target.isDefault]),
    [
      ['build', '$NAME', false],
      ['other', 'base:1', false],
      ['', 'build', true],
    ],
  )
})

test('an image is for the platform of the image that it stands on, unless the client names one', async (t) => {
  const arm = { os: 'linux', architecture: 'arm64' }
  const of = async (lines: string[], hasBasePlatform = true): Promise<string | undefined> => {
    const images = { 'arm:1': { ...BASE, ...arm } }
    return (await planOf(lines, { hasBasePlatform }, { images })).config.architecture
  }
  t.is(await of(['FROM --platform=linux/arm64 arm:1 AS a', 'FROM a']), 'arm64')
  t.is(await of(['FROM --platform=linux/arm64 arm:1'], false), 'amd64')
  t.is(await of(['FROM --platform=linux/arm64 arm:1 AS a', 'FROM scratch', 'COPY --from=a /f /']), 'amd64')
})

test('an empty list is no command', async (t) => {
  const { config } = await planOf(['FROM base:1', 'ENTRYPOINT []', 'CMD []'])
  t.deepEqual(config.config, { Env: ['PATH=/bin'], ArgsEscaped: true } as object)
})
