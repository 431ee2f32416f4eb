// biome-ignore-all lint/suspicious/noTemplateCurlyInString: Dockerfiles have such variables too
// Texts: variables with all modifiers, heredocs, lines of any editor, limits.
import test from 'ava'
import { Expander } from '../../../src/build/dockerfile/expand.js'
import { ExpansionBudget } from '../../../src/build/dockerfile/expansion-budget.js'
import type { ExpandOptions } from '../../../src/build/dockerfile/shell-lexer.js'
import { splitMarks, wholeMark } from '../../../src/build/frontend/heredoc.js'
import type { CopyStep, RunStep } from '../../../src/build/graph.js'
import { fileText } from '../../../src/common/index.js'
import { planOf, refusalOf } from './kit.js'

const ENV = new Map([
  ['A', 'a'],
  ['EMPTY', ''],
  ['LIST', '80 443'],
  ['PATH_LIKE', '/usr/local/bin:/usr/bin'],
  ['FILE', 'a.tar.gz'],
  ['STARS', 'a*b?c'],
])
const expand = (text: string, options?: ExpandOptions): string =>
  new Expander('\\', new ExpansionBudget()).expand(text, ENV, options).text

const EXPANDED: Readonly<Record<string, string>> = {
  '$A-$NONE-${A}b': 'a--ab',
  '"$A" \'$A\' \\$A \\a': 'a $A $A a',
  '"\\$A \\" \\a"': '$A " \\a',
  '${NONE:-x$A} ${EMPTY:-x} ${EMPTY-x} ${NONE-x}': 'xa x  x',
  '${A:+set} ${EMPTY:+set}. ${EMPTY+set} ${NONE+set}.': 'set . set .',
  '${A:?no} ${EMPTY?no}.': 'a .',
  '${FILE#*.} ${FILE##*.} ${FILE%.*} ${FILE%%.*}': 'tar.gz gz a.tar a',
  '${FILE#b} ${FILE%z*} ${FILE#?} ${FILE%"gz"}': 'a.tar.gz a.tar.g .tar.gz a.tar.',
  '${PATH_LIKE/usr/opt} ${PATH_LIKE//usr/opt} ${PATH_LIKE//u?r/} ${PATH_LIKE/:*/}':
    '/opt/local/bin:/usr/bin /opt/local/bin:/opt/bin //local/bin://bin /usr/local/bin',
  '${PATH_LIKE//\\//_} ${NONE/a/b}. ${FILE/./\\/}': '_usr_local_bin:_usr_bin . a\\/tar.gz',
  '${STARS#a\\*} ${STARS%\\?c} ${STARS/\\*/+}': 'b?c a*b a+b?c',
  '${NONE:-${EMPTY:-${A}}}': 'a',
  $: '$',
  '$1 $@.': ' .',
}

for (const [text, expanded] of Object.entries(EXPANDED))
  test(`${text} expands as in a shell`, (t) => {
    t.is(expand(text), expanded)
  })

test('what a shell would refuse is refused', (t) => {
  const why = (text: string): string => t.throws(() => expand(text)).message.replace(/^failed to process ".*": /s, '')
  t.is(why('${A'), "syntax error: missing '}'")
  t.is(why('${}'), 'syntax error: bad substitution')
  t.is(why('${A^^}'), 'unsupported modifier (^) in substitution')
  t.is(why('${A:#b}'), 'unsupported modifier (:#) in substitution')
  t.is(why('${EMPTY:?}'), 'EMPTY: is not allowed to be empty')
  t.is(why('${NONE?}'), 'NONE: is not allowed to be unset')
  t.is(why('"a'), 'unexpected end of statement while looking for matching double-quote')
  t.is(why("'a"), 'unexpected end of statement while looking for matching single-quote')
  t.is(why('${A:-'.repeat(200)), 'variables are nested more than 100 deep')
})

test('a text for a shell keeps its quotes and what nobody set; a heredoc keeps all quotes', (t) => {
  const forShell = { keepsQuotes: true, keepsUnset: true }
  t.is(expand('echo "$A $NONE" \'$A\' ${NONE:-x}', forShell), 'echo "a $NONE" \'$A\' ${NONE:-x}')
  t.is(expand('it\'s "$A" \\$A\n', { hasPlainQuotes: true }), 'it\'s "a" $A\n')
})

test('words come of variables, not of quotes', (t) => {
  const words = (text: string): readonly string[] =>
    new Expander('\\', new ExpansionBudget()).expand(text, ENV, { asWords: true }).words
  t.deepEqual(words('$LIST "a b" c$LIST'), ['80', '443', 'a b', 'c80', '443'])
})

test('heredocs are distinguished from shifts, here-strings and quotes', (t) => {
  const names = (line: string): string[] => splitMarks(line).marks.map((m) => m.name)
  t.deepEqual(names('RUN cat <<EOF > /x'), ['EOF'])
  t.deepEqual(names('COPY <<a 3<<-"b c" <<\'d\' /x'), ['a', 'b c', 'd'])
  t.deepEqual(names('RUN cat << EOF | sh; cat <<E2; true'), ['EOF', 'E2'])
  t.deepEqual(names('RUN echo $((1 << 2)) <<<x "<<a" a<<b'), [])
  t.deepEqual(wholeMark('<<-"E"'), { name: 'E', expands: false, stripsTabs: true })
  t.is(wholeMark('<<E cat'), null)
  t.like(wholeMark("<<e\\'f"), { name: "e'f", expands: true })
  t.is(splitMarks('a <<"b c" d << e f').rest, 'a  d  f')
})

test('a heredoc is a script, a program of its own, or a file', async (t) => {
  const { steps } = await planOf([
    'FROM base:1',
    ...['RUN <<EOF', 'echo $HOME', 'EOF'],
    ...['RUN <<-EOF', '\t#!/bin/python', '\tprint()', '\tEOF'],
    ...['RUN cat <<A - <<B', 'a', 'A', 'b', 'B'],
    ...['COPY <<-one <<"two" /d/', '\tis $PATH', 'one', 'is $PATH', 'two'],
  ])
  const [, script, program, tree, command, files] = steps
  t.deepEqual((script as RunStep).args, ['/bin/sh', '-c', 'echo $HOME\n'])
  t.is(script!.name, '[2/5] RUN <<EOF (echo $HOME)')
  t.like(program, { kind: 'copy', chmod: '755', items: [{ name: 'EOF', content: '#!/bin/python\nprint()\n' }] })
  t.deepEqual((tree as RunStep).args, ['/bin/sh', '-c', '/dev/pipes/EOF'])
  t.like((tree as RunStep).mounts[0], { type: 'bind', target: '/dev/pipes', from: 2 })
  t.deepEqual((command as RunStep).args, ['/bin/sh', '-c', 'cat <<A - <<B\na\nA\nb\nB'])
  t.deepEqual(
    (files as CopyStep).items.map((i) => i.type === 'content' && [i.name, i.content]),
    [
      ['one', 'is /bin\n'],
      ['two', 'is $PATH\n'],
    ],
  )
})

test('files of any editor are read alike', async (t) => {
  const text = 'FROM base:1\nRUN <<EOF\nü\nEOF\n'
  const plain = await planOf([text])
  const utf16 = Buffer.from(`\ufeff${text}`, 'utf16le')
  t.is(fileText(utf16), text)
  t.is(fileText(Buffer.from(utf16).swap16()), text)
  t.is(fileText(utf16.subarray(2)), text)
  t.is(fileText(Buffer.from(`\ufeff${text}`)), text)
  t.is(fileText(Buffer.alloc(0)), '')
  const { steps } = await planOf([text.replaceAll('\n', '\r\n')])
  t.deepEqual(steps, plain.steps)
})

test('a file that explodes by expansion is refused at a limit', async (t) => {
  const doubling = ['FROM scratch', 'ENV A=aaaaaaaaaaaaaaaa', ...Array.from({ length: 60 }, () => 'ENV A=$A$A')]
  t.regex(await refusalOf(doubling), /^2\d: the build file exceeds 16777216 characters with/)
  const ports = ['FROM scratch', ...Array.from({ length: 2000 }, () => 'EXPOSE 0-65535')]
  t.regex(await refusalOf(ports), /^\d+: the build file exceeds/)
  const stages = ['FROM scratch AS a', ...Array.from({ length: 4500 }, () => 'ENV A=1\nFROM a AS a')]
  t.regex(await refusalOf(stages), /^\d+: the build file exceeds/)
  t.is(await refusalOf(['FROM a', 'RUN a\n'.repeat(10_000)]), '10001: more than 10000 instructions')
  t.is(await refusalOf(['#\n'.repeat(500_001)]), '500001: more than 500000 lines')
  t.regex(await refusalOf([`FROM ${'a'.repeat(70_000)}`]), /^1: dockerfile line greater than max allowed size of 65535/)
  const pattern = ['FROM scratch', `ENV A=${'a'.repeat(30_000)}`, `ENV B=\${A//${'?'.repeat(30_000)}b/}`]
  t.regex(await refusalOf(pattern), /are too long to be compared$/)
})
