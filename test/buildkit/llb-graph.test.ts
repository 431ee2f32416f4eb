import { createHash } from 'node:crypto'
import test from 'ava'
import { Definition, FileAction, Operation } from '#proto/buildkit'
import { planOfGraph } from '../../src/buildkit/build/llb-graph.js'

const platform = { os: 'linux', architecture: 'amd64' }
const digestOf = (bytes: Uint8Array): string => `sha256:${createHash('sha256').update(bytes).digest('hex')}`

/** Each operation may name those before it; the last one is the result. */
function graph(...operations: ((digests: readonly string[]) => Partial<Operation>)[]): Definition {
  const encoded: Uint8Array[] = []
  for (const make of [...operations, (d: readonly string[]) => ({ inputs: [{ digest: d.at(-1)!, index: 0 }] })])
    encoded.push(Operation.encode(Operation.create(make(encoded.map(digestOf)))))
  return Definition.create({ operations: encoded })
}

const repository = () => ({
  source: {
    identifier: 'git://example.com/r#main:deep',
    attributes: { 'git.fullurl': 'https://example.com/r', 'git.keepgitdir': 'true' },
  },
})
const copy = (source: string, contentsOnly: boolean) => (digests: readonly string[]) => ({
  inputs: [{ digest: digests[0]!, index: 0 }],
  file: {
    actions: [FileAction.create({ input: -1, secondaryInput: 0, copy: { source, destination: '/', contentsOnly } })],
  },
})

test('a source and a directory of it become steps', (t) => {
  const { steps, target } = planOfGraph(graph(repository, copy('sub', true)), platform)
  t.is(target, 1)
  t.like(steps[0], { kind: 'git', url: 'https://example.com/r', ref: 'main', folder: 'deep', keepsGitDir: true })
  t.like(steps[1], { kind: 'copy', base: null, destination: '/', items: [{ from: 0, path: 'sub' }] })
  const [, whole] = planOfGraph(graph(repository, copy('a/sub', false)), platform).steps
  t.like(whole, { destination: '/sub' })
})

test('a file of a server keeps the name that the client gives it', (t) => {
  const http = () => ({ source: { identifier: 'https://example.com/a?b', attributes: { 'http.filename': 'context' } } })
  t.like(planOfGraph(graph(http), platform).steps[0], { kind: 'http', filename: 'context' })
})

test('any other graph is refused', (t) => {
  const image = () => ({ source: { identifier: 'docker-image://docker.io/library/x:1', attributes: {} } })
  const making = () => ({ file: { actions: [FileAction.create({ input: -1, secondaryInput: -1 })] } })
  for (const definition of [graph(image), graph(making), graph(() => ({})), Definition.create()])
    t.throws(() => planOfGraph(definition, platform), { code: 'foreignGraph' })
})
