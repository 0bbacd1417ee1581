FROM pr-ruby:1
COPY . /app
EXPOSE 3000
CMD ["puma", "-C", "config/puma.rb"]
