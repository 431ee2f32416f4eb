import { chmodSync, linkSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, utimesSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import test from 'ava'
import { imagesOfDockerfile } from '../../../src/cli/compose/dockerfile-images.js'
import { buildInputsDigest } from '../../../src/cli/deploy/build-inputs.js'
import { projectOf } from '../../compose/support.js'

const FILES = {
  'app/Dockerfile': 'FROM base\nCOPY . /app',
  'app/.dockerignore': '*.log',
  'app/a': 'same',
  'app/b': 'same',
  'app/.git/HEAD': 'ref: refs/heads/main\n',
  'app/.git/refs/heads/main': 'abc\n',
  'lib/code': 'one',
}

interface Change {
  readonly files?: Record<string, string>
  readonly edit?: (app: string) => void
  readonly build?: object
  readonly keys?: object
  readonly base?: string
}

/** The digest for a new clone with this change. */
async function digestOf({ files, edit, build, keys, base = 'first' }: Change): Promise<string> {
  const root = mkdtempSync(join(tmpdir(), 'build-inputs-'))
  try {
    for (const [name, text] of Object.entries({ ...FILES, ...files })) {
      mkdirSync(dirname(join(root, name)), { recursive: true })
      writeFileSync(join(root, name), text)
    }
    edit?.(`${root}/app`)
    const a = { build: { context: `${root}/app`, additional_contexts: { lib: `${root}/lib` }, ...build }, ...keys }
    return await buildInputsDigest(projectOf(JSON.stringify({ services: { a } })), 'a', async () => base)
  } finally {
    rmSync(root, { recursive: true })
  }
}

test('the digest is the same for all clones with the same inputs', async (t) => {
  const digest = await digestOf({})
  t.regex(digest, /^sha256:/)
  const changes: Change[] = [
    { edit: (app) => utimesSync(`${app}/a`, 1000, 1000) },
    { files: { 'app/debug.log': 'ignored', 'app/.git/index': 'other times' } },
    { files: { 'app/.git/refs/heads/main': '', 'app/.git/packed-refs': 'abc refs/heads/main\n' } },
    { edit: (app) => [rmSync(`${app}/b`), linkSync(`${app}/a`, `${app}/b`)] },
    { keys: { environment: { A: 'b' } }, build: { cache_from: ['other'] } },
  ]
  for (const [i, change] of changes.entries()) t.is(await digestOf(change), digest, `change ${i}`)
})

test('each input changes the digest', async (t) => {
  const changes: Change[] = [
    {},
    { files: { 'app/a': 'else' } },
    { files: { 'app/empty': '' } },
    { files: { 'lib/code': 'two' } },
    { files: { 'app/.git/refs/heads/main': 'def\n' } },
    { files: { 'app/.git/refs/tags/v1': 'abc\n' } },
    { files: { 'app/Dockerfile.dockerignore': '', 'app/debug.log': 'one' } },
    { files: { 'app/Dockerfile.dockerignore': '', 'app/debug.log': 'two' } },
    { files: { 'app/x.log': 'FROM base\nENV A=1' }, build: { dockerfile: 'x.log' } },
    { files: { 'app/x.log': 'FROM base\nENV A=2' }, build: { dockerfile: 'x.log' } },
    { edit: (app) => chmodSync(`${app}/a`, 0o755) },
    { edit: (app) => symlinkSync('a', `${app}/link`) },
    { edit: (app) => symlinkSync('b', `${app}/link`) },
    { build: { args: { A: '1' } } },
    { build: { target: 'test' } },
    { build: { platforms: ['linux/arm64'] } },
    { keys: { platform: 'linux/arm64' } },
    { base: 'second' },
  ]
  const digests = await Promise.all(changes.map(digestOf))
  t.is(new Set(digests.filter(Boolean)).size, changes.length)
})

test('a build without the cache, or with remote inputs, has no digest', async (t) => {
  const changes: Change[] = [
    { build: { no_cache: true } },
    { build: { context: 'https://example.com/app.git' } },
    { build: { additional_contexts: { lib: 'https://example.com/lib.git' } } },
    { build: { dockerfile: 'missing' } },
    { files: { 'app/Dockerfile': 'FROM base\nADD https://example.com/file /' } },
  ]
  for (const change of changes) t.is(await digestOf(change), '', JSON.stringify(change))
})

test("a Dockerfile's images are found without its stages, comments and here-documents", (t) => {
  const text = [
    'ARG TAG=1',
    'ARG REPOSITORY',
    `from --platform=$BUILDPLATFORM \${REPOSITORY:-node}:$TAG AS Build`,
    '# FROM comment',
    'RUN --mount=type=bind,from=tools,target=/t \\',
    '  python <<EOF',
    'from os import path',
    'EOF',
    'FROM build',
    'FROM scratch',
    'COPY --from=build / /',
    'COPY --from=0 / /',
    'COPY --link --from=busybox:1 /bin /bin',
  ].join('\r\n')
  t.deepEqual(imagesOfDockerfile(text, { TAG: '20' }), ['node:20', 'tools', 'busybox:1'])
  t.is(imagesOfDockerfile('FROM base-$TARGETARCH', {}), null)
})
