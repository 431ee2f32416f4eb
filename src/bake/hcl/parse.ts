import { expression, GRAMMAR } from './expressions.js'
import { Scanner } from './scanner.js'
import type { Block, Body, Expression, SourceFile } from './syntax.js'
import { quoted } from './templates.js'

/** Parses a bake file. @throws Exit with the faulty lines */
export function parseHcl(file: SourceFile): Body {
  return body(new Scanner(file), '')
}

function body(s: Scanner, end: '' | '}'): Body {
  const attributes = new Map<string, Expression>()
  const blocks: Block[] = []
  for (;;) {
    s.skip(true)
    if (end ? s.take(end) : s.isAtEnd) return { attributes, blocks }
    const start = s.at
    const name = s.name() ?? (s.isNext('"') ? nameIn(quoted(s, GRAMMAR), s) : null)
    if (name === null) throw s.error(s.isAtEnd ? 'unclosed block: "}" is missing' : 'expected a name')
    if (!s.isNext('==') && s.take('=')) {
      if (attributes.has(name)) throw s.error(`duplicate attribute "${name}"`, start)
      attributes.set(name, expression(s))
    } else blocks.push(block(s, name, start))
    if (end && s.isNext(end)) continue
    if (!s.isAtEnd && !s.isNext('\n')) s.expect('\n', `after "${name}"`)
  }
}

function block(s: Scanner, type: string, start: number): Block {
  const labels: string[] = []
  while (!s.take('{')) {
    const label = s.isNext('"') ? nameIn(quoted(s, GRAMMAR), s) : s.name()
    if (label === null) throw s.error(`expected "=" or "{" after "${type}"`)
    labels.push(label)
  }
  const place = s.place(start)
  return { type, labels, place, ...s.nested(() => body(s, '}')) }
}

function nameIn(e: Expression, s: Scanner): string {
  const [part] = e.kind === 'template' ? e.parts : [e]
  if (part?.kind !== 'literal' || (e.kind === 'template' && e.parts.length > 1))
    throw s.error('a name cannot have expressions in it', e.place.start)
  return String(part.value)
}
