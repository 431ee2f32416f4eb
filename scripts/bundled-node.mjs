// Prints the path of the Node.js that packages bring, and fetches it if necessary.
import { resolve } from 'node:path'
import { runtime } from './package/runtime.mjs'

console.log(resolve(runtime(process.arch), 'bin/node'))
