export { stacks } from './feature.js'
export { StackHistory } from './history.js'
export { withAuthor } from './revisions.js'
