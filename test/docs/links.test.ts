import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import test from 'ava'
import { allPages, manualPages, readPage } from './pages.js'

const EXAMPLES = ['examples/postgres/README.md', 'examples/shop/README.md']

test('links between pages lead somewhere, with their anchors', (t) => {
  const files = [...allPages(), 'SECURITY.md', 'certs/README.md', 'packaging/README.md', ...EXAMPLES]
  const broken = files.flatMap((path) =>
    readPage(path).links.flatMap(({ line, target }) => {
      if (/^[a-z]+:/.test(target)) return []
      const [file = '', anchor] = target.split('#')
      const to = file === '' ? path : join(dirname(path), file)
      const leads = existsSync(to) && (anchor === undefined || readPage(to).anchors.has(anchor))
      return leads ? [] : [`${path}:${line}: ${target}`]
    }),
  )
  t.deepEqual(broken, [])
})

test('docs/README.md lists every page', (t) => {
  const listed = new Set(readPage('docs/README.md').links.map((l) => join('docs', l.target)))
  const missing = allPages().filter((p) => !listed.has(p) && p !== 'README.md' && p !== 'docs/README.md')
  t.deepEqual(missing, [])
  t.true(manualPages().length > 10)
})

test('docs/internals/dependencies.md lists every library', (t) => {
  const page = readFileSync('docs/internals/dependencies.md', 'utf8')
  const { dependencies, devDependencies } = JSON.parse(readFileSync('package.json', 'utf8'))
  const names = Object.keys({ ...dependencies, ...devDependencies }).filter((name) => !name.startsWith('@types/'))
  t.deepEqual(
    names.filter((name) => !page.includes(name)),
    [],
  )
})

/** Files that refer to pages. */
const sources = (): string[] =>
  ['src', 'native', 'proto', 'test', 'scripts', 'bench', 'certs', 'packaging', 'docs'].flatMap((dir) =>
    readdirSync(dir, { recursive: true, encoding: 'utf8' })
      .filter((f) => /\.(?:[cm]?[jt]s|cc|[ch]|md|proto|sh|py|service)$/.test(f))
      .map((f) => join(dir, f))
      .filter((f) => !f.startsWith('test/docs/')),
  )

/** Matches a reference such as docs/internals/raft.md, "Split votes", even if a comment goes on in the next line. */
const REFERENCE = /(?<![\w/])(docs\/[\w/-]+\.md)(?:,[\s*/]+"([^"]+)")?/g

test('comments and pages refer to pages by their path, and to sections by a title that is there', (t) => {
  const wrong: string[] = []
  let count = 0
  for (const file of sources()) {
    const text = readFileSync(file, 'utf8')
    if (/\.md §/.test(text)) wrong.push(`${file}: sections have titles, not numbers`)
    for (const [all, path, title] of text.matchAll(REFERENCE)) {
      const wanted = title?.replace(/[\s*/]+/g, ' ')
      if (!existsSync(path!) || (wanted !== undefined && !readPage(path!).titles.includes(wanted)))
        wrong.push(`${file}: ${all}`)
      if (wanted !== undefined) count++
    }
  }
  t.deepEqual(wrong, [])
  t.true(count > 10)
})

test('files that pages name are there', (t) => {
  const files = ['src', 'native', 'proto', 'test', 'scripts', 'bench', 'certs', 'packaging'].flatMap((dir) =>
    readdirSync(dir, { recursive: true, encoding: 'utf8' }).map((f) => `/${join(dir, f)}`),
  )
  const wrong: string[] = []
  let count = 0
  for (const page of allPages().filter((p) => !manualPages().includes(p)))
    for (const [, name] of readFileSync(page, 'utf8').matchAll(/`([a-z][\w./-]*\.(?:ts|cts|mjs|cc|[ch]|proto))`/g)) {
      count++
      if (!files.some((f) => f.endsWith(`/${name}`))) wrong.push(`${page}: ${name}`)
    }
  t.deepEqual(wrong, [])
  t.true(count > 200, `${count} names`)
})

test('messages in the list of remedies are those of the programs', (t) => {
  const code = readdirSync('src', { recursive: true, encoding: 'utf8' })
    .filter((f) => f.endsWith('.ts'))
    .map((f) => readFileSync(join('src', f), 'utf8'))
    .join('\n')
  const rows = readFileSync('docs/reference/troubleshooting.md', 'utf8').match(/^\| `[^`]+`/gm) ?? []
  const parts = rows.flatMap((row) => row.slice(3, -1).split('...')).map((p) => p.trim())
  t.deepEqual(
    parts.filter((p) => !code.includes(p)),
    [],
  )
  t.true(rows.length > 25)
})
