export { forecast } from './feature.js'
