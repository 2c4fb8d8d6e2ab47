import { render } from "preact";
import { App } from "./app";
import { finishLogin, LoginPage, useLoginPrompt } from "./login";

function Root({ failure }: { failure?: string }) {
  const prompt = useLoginPrompt();
  return prompt ? <LoginPage {...prompt} failure={failure} /> : <App />;
}

finishLogin().then((failure) => render(<Root failure={failure} />, document.getElementById("app")!));
