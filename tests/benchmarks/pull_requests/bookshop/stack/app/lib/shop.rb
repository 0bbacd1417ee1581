require "erubi"
require "sinatra/base"

class Shop < Sinatra::Base
  PAGE_SIZE = Integer(ENV.fetch("PAGE_SIZE"))

  set :root, File.expand_path("..", __dir__)
  set :erb, escape_html: true
  use Rack::Session::Cookie, key: "shop_session", secret: ENV.fetch("SESSION_SECRET"), same_site: :lax

  helpers do
    def current_user
      @current_user ||= session[:user_id] && User.find_by(id: session[:user_id])
    end

    def require_user
      return if current_user

      request.path.start_with?("/api/") ? halt(401, json(error: "Sign in first")) : redirect("/login")
    end

    def cart
      session[:cart] ||= {}
    end

    def payload
      @payload ||= JSON.parse(request.body.read)
    end

    def json(value)
      content_type :json
      JSON.generate(value)
    end

    def money(cents)
      format("$%.2f", cents / 100.0)
    end
  end

  after { ActiveRecord::Base.clear_active_connections! }

  get "/up" do
    "ok"
  end

  get "/" do
    @books = Cache.fetch("top-rated", ttl: 300) { Book.order(rating: :desc, id: :asc).limit(10).map(&:summary) }
    erb :home
  end

  get "/books/:id" do
    @book = Book.find_by(id: params[:id]) or halt 404
    @reviews = @book.reviews.includes(:user).order(id: :desc).limit(5)
    erb :book
  end

  get "/feed.xml" do
    @books = Book.order(id: :desc).limit(30)
    content_type :xml
    erb :feed, layout: false
  end

  get "/login" do
    erb :login
  end

  post "/login" do
    user = User.find_by(email: params[:email])
    halt 422, erb(:login) unless user&.authenticate(params[:password].to_s)
    session[:user_id] = user.id
    redirect "/account"
  end

  get "/account" do
    require_user
    @orders = current_user.orders.order(id: :desc).limit(10)
    erb :account
  end

  get "/cart" do
    require_user
    @lines = cart.map { |id, quantity| [Book.find(id), quantity] }
    erb :cart
  end

  get "/api/books" do
    books = params[:q] ? Book.search(params[:q]) : Book.all
    page = [params[:page].to_i, 1].max
    json(books: books.order(:id).offset((page - 1) * PAGE_SIZE).limit(PAGE_SIZE).map(&:summary))
  end

  post "/api/books/:id/reviews" do
    require_user
    book = Book.find_by(id: params[:id]) or halt 404
    review = book.reviews.create(user: current_user, stars: payload["stars"], body: payload["body"])
    halt 422, json(errors: review.errors.full_messages) unless review.persisted?
    UpdateRatingJob.perform_async(book.id)
    status 201
    json(id: review.id)
  end

  post "/api/cart" do
    require_user
    book = Book.find_by(id: payload["book_id"]) or halt 404
    cart[book.id] = cart.fetch(book.id, 0) + payload.fetch("quantity", 1)
    json(items: cart.values.sum)
  end

  post "/api/orders" do
    require_user
    halt 422, json(errors: ["The cart is empty"]) if cart.empty?
    order = current_user.orders.new(address: payload["address"])
    cart.each do |id, quantity|
      order.line_items.new(book_id: id, quantity: quantity, price_cents: Book.find(id).price_cents)
    end
    order.total_cents = order.line_items.sum { |item| item.quantity * item.price_cents }
    halt 422, json(errors: order.errors.full_messages) unless order.save
    cart.clear
    ConfirmOrderJob.perform_async(order.id)
    status 201
    json(order.summary)
  end

  get "/api/orders/:id" do
    require_user
    order = current_user.orders.find_by(id: params[:id]) or halt 404
    json(order.summary)
  end
end
