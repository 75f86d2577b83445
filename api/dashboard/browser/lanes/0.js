import { runLane } from '../fixture.js';

await runLane(0);
