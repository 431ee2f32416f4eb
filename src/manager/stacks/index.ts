export { StackHistory } from './history.js'
