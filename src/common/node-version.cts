// Ends the process with one line if Node.js is too old. The command and the daemon load this before anything else, so it must
// use no syntax that an old version fails to parse.
const { engines }: { engines: { node: string } } = require('../../../package.json')

const needed = Number(engines.node.replace('>=', ''))
if (Number.parseInt(process.versions.node, 10) < needed) {
  console.error(
    `Shoal needs Node.js ${needed} or newer, and ${process.execPath} is ${process.versions.node}: install one from nodejs.org`,
  )
  process.exit(1)
}
