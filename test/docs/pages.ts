/** Markdown as far as the project's pages use it: fenced blocks, headings, links. */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'

export interface Block {
  readonly page: string
  /** Of its first line, from 1. */
  readonly line: number
  /** The last heading before it. */
  readonly section: string
  readonly language: string
  /** What follows the language in the info string. */
  readonly marks: readonly string[]
  readonly text: string
}

export interface Link {
  readonly line: number
  readonly target: string
}

export interface Page {
  readonly path: string
  readonly blocks: readonly Block[]
  /** Of all headings, as GitHub makes them. */
  readonly anchors: ReadonlySet<string>
  readonly titles: readonly string[]
  readonly links: readonly Link[]
  /** Lines that are code by their indentation alone. */
  readonly indented: readonly number[]
}

export function readPage(path: string): Page {
  return parsePage(path, readFileSync(path, 'utf8'))
}

export function parsePage(path: string, text: string): Page {
  const blocks: Block[] = []
  const titles: string[] = []
  const links: Link[] = []
  const indented: number[] = []
  let open: { line: number; info: string; lines: string[] } | null = null
  let before = ''
  for (const [i, raw] of text.split('\n').entries()) {
    const line = i + 1
    if (open) {
      if (raw.trimEnd() !== '```') open.lines.push(raw)
      else {
        const [language = '', ...marks] = open.info.split(/\s+/)
        blocks.push({
          page: path,
          line: open.line,
          section: titles.at(-1) ?? '',
          language,
          marks,
          text: open.lines.join('\n'),
        })
        open = null
      }
      continue
    }
    const fence = /^```(.*)$/.exec(raw)
    if (fence) {
      open = { line, info: fence[1]!.trim(), lines: [] }
      continue
    }
    if (/^ {4}\S/.test(raw) && (before === '' || indented.at(-1) === i)) indented.push(line)
    before = raw
    const heading = /^#{1,6} (.+)$/.exec(raw)
    if (heading) titles.push(heading[1]!.trim())
    for (const m of raw.replace(/`[^`]*`/g, '').matchAll(/\]\(([^)\s]+)\)/g)) links.push({ line, target: m[1]! })
  }
  if (open) throw new Error(`${path}:${open.line}: the block is not closed`)
  return { path, blocks, titles, anchors: anchorsOf(titles), links, indented }
}

/** Two headings of one text: the second one gets -1. */
function anchorsOf(titles: readonly string[]): Set<string> {
  const all = new Set<string>()
  for (const title of titles) {
    const slug = title
      .replace(/\[([^\]]*)\]\([^)]*\)/g, '$1')
      .toLowerCase()
      .replace(/[^\p{L}\p{N} _-]/gu, '')
      .replaceAll(' ', '-')
    let name = slug
    for (let n = 1; all.has(name); n++) name = `${slug}-${n}`
    all.add(name)
  }
  return all
}

/** README and all below docs/. */
export const allPages = (): string[] => [
  'README.md',
  ...readdirSync('docs', { recursive: true, encoding: 'utf8' })
    .filter((f) => f.endsWith('.md'))
    .sort()
    .map((f) => join('docs', f)),
]

/** The guides and reference pages, in the order in which docs/README.md lists them. */
export function manualPages(): string[] {
  const listed = readPage('docs/README.md').links.filter((l) => /^(manual|reference)\//.test(l.target))
  return ['README.md', ...new Set(listed.map((l) => join('docs', l.target.replace(/#.*/, ''))))]
}
