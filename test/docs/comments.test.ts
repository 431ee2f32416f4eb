// An interactive zsh has no comments: it passes "#" and the words after it to the command.
import { globSync, readFileSync } from 'node:fs'
import test from 'ava'
import { commandsOf } from './marks.js'
import { allPages, parsePage } from './pages.js'

const HERE_DOCUMENT = /(<<-? *['"]?(\w+)['"]?.*)\n(?:.*\n)*?\t*\2$/gm
const QUOTED = /\\.|'[^']*'|"(?:[^"\\]|\\.)*"/gs

const hasComment = (script: string): boolean =>
  /(^|[\s;&|(])#/.test(script.replace(HERE_DOCUMENT, '$1').replace(QUOTED, 'x'))

/** The places of a page's shell blocks and indented lines that have a comment. */
function commentsOf(path: string, text: string): string[] {
  const { blocks, indented } = parsePage(path, text)
  const lines = text.split('\n')
  const fenced = blocks
    .filter(({ language }) => ['', 'sh', 'bash', 'zsh', 'shell', 'console'].includes(language))
    .filter((block) => commandsOf(block).some(({ command }) => hasComment(command)))
  const found = [...fenced.map(({ line }) => line), ...indented.filter((line) => hasComment(lines[line - 1]!))]
  return found.map((line) => `${path}:${line}`)
}

test('no command of a page has a comment', (t) => {
  const pages = [...allPages(), ...globSync(['SECURITY.md', '{examples,certs,packaging}/**/*.md'])]
  t.deepEqual(
    pages.flatMap((path) => commentsOf(path, readFileSync(path, 'utf8'))),
    [],
    'zsh cannot read these: write the comment as prose',
  )
})

test('a comment is found in each kind of block, and no other "#" is', (t) => {
  const fenced = (language: string, text: string): string => `\`\`\`${language}\n${text}\n\`\`\`\n`
  for (const text of [
    fenced('sh m1', "ls # the shell's files"),
    fenced('sh', '# first\nls'),
    fenced('sh', 'cat <<EOF # a file\na\nEOF'),
    fenced('console', '$ ls \\\n  -l # long\na'),
    '    ls # indented',
  ])
    t.deepEqual(commentsOf('page', text), ['page:1'], text)
  for (const text of [
    fenced('sh', `echo 'a # b' "c # d" $# e#f \\#`),
    fenced('sh', "cat <<'EOF'\n#!/bin/sh\nEOF"),
    fenced('console', '$ shoal build .\n#1 DONE'),
    fenced('yaml', 'a: b # c'),
    '# A heading',
  ])
    t.deepEqual(commentsOf('page', text), [], text)
})
