import test from 'ava'
import { provenanceRequest } from '../../src/buildkit/build/attestations.js'
import { cacheFormat } from '../../src/buildkit/build/cache-exports.js'
import { imageOptions } from '../../src/buildkit/build/image-options.js'
import { provenanceOf } from '../../src/buildkit/build/provenance.js'
import { planOf } from '../build/frontend/kit.js'
import { BASE, engine, startBuild } from './engine.js'

test('what is asked of an image is read as BuildKit reads it; what cannot be is refused with the remedy', (t) => {
  const plain = imageOptions({ name: 'a,b', push: 'true', unpack: 'true' })
  t.like(plain, { names: ['a', 'b'], isPushed: true, isSpecial: false, isClamped: false, epoch: null })
  const { format, isSpecial } = imageOptions({
    compression: 'zstd',
    'annotation.a': '1',
    'annotation[linux/arm64].a': '2',
    'annotation-index.b': '3',
  })
  t.true(isSpecial)
  t.deepEqual(format.annotations.manifest, { '': { a: '1' }, 'linux/arm64': { a: '2' } })
  t.deepEqual(format.annotations.index, { b: '3' })
  const why = (attributes: Record<string, string>): string => t.throws(() => imageOptions(attributes)).message
  t.is(why({ compression: 'lz4' }), 'invalid compression=lz4: use gzip, zstd or uncompressed')
  t.regex(why({ compression: 'zstd', 'oci-mediatypes': 'false' }), /require OCI media types/)
  t.regex(why({ push: 'maybe' }), /use true or false/)
  t.regex(why({ 'source-date-epoch': 'now' }), /use seconds since 1970/)
})

test('caches go to registries and directories; others are refused before the build', (t) => {
  const of = (type: string, attributes = {}) => cacheFormat({ type, attributes })
  t.is(of('inline'), null)
  t.like(of('registry', { ref: 'r', mode: 'max' }), { isMax: true, isManifest: true, compression: 'gzip' })
  t.like(of('local', { dest: 'd', 'oci-mediatypes': 'false' }), { isMax: false, isManifest: false })
  t.throws(() => of('gha'), { message: '--cache-to type=gha is not supported: use registry, local or inline' })
  t.throws(() => of('registry', { ref: 'r', mode: 'some' }), { message: /use min or max/ })
  t.throws(() => of('local'), { message: /needs dest=/ })
})

test('provenance is made when somebody asks, not when a client does so by itself', (t) => {
  t.is(provenanceRequest({}), null)
  t.is(provenanceRequest({ 'attest:provenance': 'mode=min,inline-only=true' }), null)
  t.is(provenanceRequest({ 'attest:provenance': 'type=provenance,disabled=true' }), null)
  t.like(provenanceRequest({ 'attest:provenance': 'type=provenance,disabled=false' }), { isMin: false, version: 'v1' })
  t.throws(() => provenanceRequest({ 'attest:sbom': 'type=sbom' }), { message: /SBOMs are not supported/ })
  t.throws(() => provenanceRequest({ 'attest:provenance': 'mode=most' }), { message: /use min or max/ })
})

test('provenance names what a build was made from, and no passwords of URLs', async (t) => {
  const plan = await planOf([
    'FROM base:1',
    'ARG A',
    'ADD https://u:hidden@example.com/f /f',
    'RUN --mount=type=secret,id=s,required make',
  ])
  const facts = {
    plan,
    attributes: { 'build-arg:A': 'http://u:hidden@proxy/', 'vcs:revision': 'abc', 'attest:provenance': '' },
    ...{ layers: [], builderPlatform: 'linux/amd64', invocation: 'i', startedMs: 0, finishedMs: 1000 },
  }
  const make = (text: string): string =>
    JSON.stringify(provenanceOf(facts, provenanceRequest({ 'attest:provenance': text })!))
  const [max, min, old] = [make('mode=max'), make('mode=min'), make('version=v0.2')]
  const told = JSON.parse(max).predicate.buildDefinition
  t.like(told.externalParameters.request, { secrets: [{ id: 's' }], args: { 'build-arg:A': 'http://xxxxx@proxy/' } })
  t.is(told.resolvedDependencies[0].uri, 'pkg:docker/base@1?platform=linux%2Famd64')
  t.is(told.resolvedDependencies[1].uri, 'https://xxxxx@example.com/f')
  t.false(min.includes('build-arg') || min.includes('secrets') || min.includes('llbDefinition'))
  t.is(JSON.parse(old).predicate.invocation.environment.platform, 'linux/amd64')
  // The build file is in it as it is.
  for (const text of [max, min, old]) t.false(text.replace(/"data":"[^"]*"/, '').includes('hidden'))
})

test('a target for two platforms has a result for each, and one step for what they share', async (t) => {
  const on = await engine(t)
  const lines = [`FROM --platform=$BUILDPLATFORM ${BASE} AS tool`, 'RUN same', 'FROM scratch', 'COPY --from=tool / /']
  const started = await startBuild(t, on, {
    ref: 'b1',
    files: [{ path: 'Dockerfile', content: lines.join('\n') }],
    exporters: [],
    options: { platform: 'linux/arm64,linux/amd64' },
  })
  const answer = await started.solve()
  const { refs, metadata } = answer.result!
  t.deepEqual(Object.keys(refs!.refs).sort(), ['linux/amd64', 'linux/arm64'])
  t.deepEqual(JSON.parse(Buffer.from(metadata['refs.platforms']!).toString()).Platforms[0], {
    ID: 'linux/arm64',
    Platform: { os: 'linux', architecture: 'arm64' },
  })
  t.is(JSON.parse(Buffer.from(metadata['containerimage.config/linux/arm64']!).toString()).architecture, 'arm64')
  await started.finish(answer)
  await started.done
  const steps = on.solver.solved.map((p) => p.steps.map((s) => s.name))
  t.true(steps[0]!.includes('[linux/amd64->arm64 tool 2/2] RUN same'), steps[0]!.join())
  t.true(steps[1]!.includes('[linux/amd64 tool 2/2] RUN same'), steps[1]!.join())
})
