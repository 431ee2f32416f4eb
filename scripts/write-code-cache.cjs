// write-code-cache.cjs TREE BUNDLE FILE WORD... [-- WORD...]...: runs a bundled program of a built tree with the words given, once for each list
// of them, and writes its V8 code cache to FILE.
const { writeFileSync } = require('node:fs')
const { resolve } = require('node:path')
const { setFlagsFromString } = require('node:v8')

const [tree, bundle, file] = process.argv.splice(2, 3).map((p) => resolve(p))
const { compile, run } = require(`${tree}/build/src/cli/start.cjs`)
// V8 would flush unused bytecode during a long run. It accepts a code cache only with the flags that produced it.
setFlagsFromString('--no-flush-bytecode')
const script = compile(bundle)
process.on('exit', () => {
  setFlagsFromString('--flush-bytecode')
  writeFileSync(file, script.createCachedData())
})

const program = process.argv.splice(0, 2)
const calls = [[]]
for (const word of process.argv) {
  if (word === '--') calls.push([])
  else calls.at(-1).push(word)
}
const { exit } = process
const next = () => {
  process.argv = [...program, ...calls.shift()]
  run(script, bundle)
}
process.exit = (code) => {
  if (calls.length === 0 || code || process.exitCode) exit(code)
  setImmediate(next)
}
next()
