var builder = WebApplication.CreateBuilder(args);
builder.Logging.AddFilter("Microsoft.AspNetCore", LogLevel.Warning);
var app = builder.Build();

app.MapGet("/", () => Query(20, app.Lifetime.ApplicationStopping));
app.MapGet("/instant", () => "ok\n");
app.MapGet("/slow", () => Query(4000, app.Lifetime.ApplicationStopping));
app.MapGet("/health", () => "ok\n");
app.Run();

static async Task<string> Query(int milliseconds, CancellationToken cancellation)
{
    await Task.Delay(milliseconds, cancellation);
    return "ok\n";
}
